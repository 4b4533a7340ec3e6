// The CAPSTAN REPAIR requests for a worker's shards: sends each to the shard's leader, on this node or another, and
// waits for the report. The node needs no replica of the shard.
#pragma once

#include <functional>
#include <map>
#include <span>
#include <string>

#include "base/random.h"
#include "server/replication/repair_wire.h"

namespace capstan {

class Worker;

class RepairRequests {
 public:
  using Done = std::function<void(const RepairReport&)>;

  explicit RepairRequests(Worker& worker);

  // Calls `done` once, possibly before it returns.
  void start(ShardId shard, bool force, Done done);
  // True if the peer message answers one of the requests.
  bool receive(std::span<const std::string_view> words);
  // Called several times a second. Also passes anti-entropy-interval on to the worker's replicas.
  void tick();

 private:
  struct Request {
    ShardId shard = 0;
    bool force = false;
    Done done;
    int64_t heard_ms = 0;
    bool sent = false;
    std::string remote_leader = {};
  };

  void advance(uint64_t id);
  bool take(const RepairMessage& message);
  void finish(uint64_t id, const RepairReport& report);

  Worker& worker_;
  Random ids_;
  std::map<uint64_t, Request> requests_;
};

}  // namespace capstan
