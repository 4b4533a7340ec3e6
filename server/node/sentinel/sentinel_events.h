// Turns successive views of the Sentinel master's shard into the events that a Redis Sentinel would publish. No I/O.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "server/node/sentinel/client_address.h"

namespace capstan {

class SentinelEvents {
 public:
  struct Member {
    std::string id;
    ClientAddress address;
    bool self = false;
    bool reachable = false;
    bool replica = false;  // of the shard
    bool voter = false;
  };
  struct View {
    std::string master_name;
    std::map<std::string, Member> members;  // by node name
    std::string leader;                     // empty: none is known
    uint64_t term = 0;
    size_t quorum = 0;  // 0: a majority of the voters
    // A master that is reachable but does not lead counts as down after this time, so a handover is no outage.
    int64_t patience_ms = 0;
  };
  struct Event {
    std::string channel;
    std::string message;
  };

  // Returns the events since the last view. There are none until a leader is known.
  std::vector<Event> update(const View& view, int64_t now_ms);

 private:
  // By description, such as "slave 10.0.0.2:7001 10.0.0.2 7001": whether the instance is down.
  using Instances = std::map<std::string, bool>;

  void watch_master(const View& view, int64_t now_ms);
  void switch_master(const View& view);
  void watch_others(const View& view);
  void watch_instance(const View& view, const std::string& instance, bool down, Instances& seen);
  std::string describe_master(const View& view) const;

  std::string master_;  // the last known leader
  ClientAddress master_address_;
  uint64_t master_term_ = 0;
  uint64_t epoch_ = 0;
  std::optional<int64_t> lost_at_ms_;
  bool subjectively_down_ = false;
  bool objectively_down_ = false;
  Instances instances_;
  std::vector<Event> events_;
};

}  // namespace capstan
