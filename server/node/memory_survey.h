// Finds out whether the keys of any node exceed its maxmemory, by running RDB.USAGE on every replica of every shard.
// The leaders alone would not do: a follower with a lower limit evicts once it leads.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "server/client/shard_calls.h"

namespace capstan {

// Belongs to one worker, and keeps itself alive until it is done.
class MemorySurvey : public std::enable_shared_from_this<MemorySurvey> {
 public:
  struct Findings {
    bool has_limit = false;  // some node has maxmemory and an eviction policy
    bool complete = true;    // otherwise the sizes are lower bounds
    std::string excess;      // describes the fullest node that is over its limit; empty if there is none
    std::vector<std::string> silent_nodes;
  };
  using Done = std::function<void(const Findings&)>;

  // Asks again for up to timeout_ms, while a replica is measuring its keys or one of the `required` shards is silent.
  MemorySurvey(ClientHost& host, uint64_t client, std::vector<ShardId> required, int64_t timeout_ms, Done done);

  void start();

 private:
  struct NodeUsage {
    bool answered = false;
    uint64_t limit_bytes = 0;  // 0: it does not evict
    std::vector<ShardId> shards;
  };

  void receive(const std::string& node, const Task& task, std::string_view bytes);
  Findings findings() const;

  ClientHost& host_;
  ShardCalls calls_;
  const std::vector<ShardId> required_;
  const int64_t deadline_ms_;
  const Done done_;
  // Of the current round.
  std::map<std::string, NodeUsage> nodes_;
  std::map<ShardId, uint64_t> shard_bytes_;  // the most that a replica has reported
  bool measured_ = true;
};

}  // namespace capstan
