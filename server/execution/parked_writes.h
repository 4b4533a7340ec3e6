// The queues whose first task is a write that waits for its shard's credit (Shard::overloaded). They take turns, one
// write each, and new writes of that shard wait behind them. Belongs to the worker.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <deque>
#include <map>

#include "server/execution/shard_set.h"
#include "server/execution/task.h"

namespace capstan {

class ParkedWrites {
 public:
  explicit ParkedWrites(ShardSet& shards) : shards_(shards) {}

  bool holds(const Shard& shard) const {
    return shard.overloaded() || (!lines_.empty() && lines_.contains(shard.id()));
  }
  // Precondition: holds(). Returns nullopt if it is the queue's turn. Otherwise the queue is parked, and this returns
  // since when the shard has taken no write.
  std::optional<int64_t> park(const ClientShard& key, int64_t now_ms);
  bool empty() const { return lines_.empty(); }
  bool can_resume() const;
  // Runs the queues whose turn it is, and from time to time all others, for their timeouts.
  void resume(int64_t now_ms, absl::FunctionRef<void(const ClientShard&)> run);
  void forget_shard(ShardId shard) { lines_.erase(shard); }

 private:
  struct Line {
    std::deque<ClientShard> order;
    absl::flat_hash_set<ClientShard> members;
    int64_t moved_ms = 0;
  };

  ShardSet& shards_;
  std::map<ShardId, Line> lines_;
  std::optional<ClientShard> turn_;
  int64_t next_check_ms_ = 0;
};

}  // namespace capstan
