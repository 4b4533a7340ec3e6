// The queues whose first task is a write that waits for its shard's credit (Shard::overloaded). They take turns, one
// write each, and new writes of that shard wait behind them. Weak writes have a line of their own, because STRONG
// writes may be waiting for other nodes. Belongs to the worker.
#pragma once

#include <array>
#include <map>

#include "server/execution/shard_set.h"
#include "server/execution/task.h"
#include "server/memory/waiting_line.h"

namespace capstan {

class ParkedWrites {
 public:
  explicit ParkedWrites(ShardSet& shards) : shards_(shards) {}

  bool holds(const Shard& shard, Level level) const {
    if (shard.overloaded(level)) return true;
    if (lines_.empty()) return false;
    const auto found = lines_.find(shard.id());
    return found != lines_.end() && found->second.lines[line_of(level)].moved_ms.has_value();
  }
  // Precondition: holds(). Returns nullopt if it is the queue's turn. Otherwise the queue is parked, and this returns
  // since when its line has not moved.
  std::optional<int64_t> park(const ClientShard& key, Level level, uint64_t bytes, int64_t now_ms);
  // A write that had to fetch rows in its turn would often find them evicted again in its next one. Only small writes
  // may go on at once, because all waiters can be fetching at the same time.
  static bool keeps_turn_during_fetch(uint64_t bytes) { return bytes <= 16 << 10; }
  bool empty() const { return lines_.empty(); }
  bool can_resume() const;
  // Runs the queues whose turn it is, and from time to time all others, for their timeouts.
  void resume(int64_t now_ms, absl::FunctionRef<void(const ClientShard&)> run);
  void forget_shard(ShardId shard) { lines_.erase(shard); }

 private:
  struct Line {
    Level level;
    WaitingLine<ClientShard> waiters = {};
    std::optional<int64_t> moved_ms = {};  // nullopt: the line is closed, and new writes pass it
  };
  struct ShardLines {
    std::array<Line, 2> lines{Line{Level::kStrong}, Line{Level::kLocal}};
    size_t last_served = 0;
  };

  static size_t line_of(Level level) { return level == Level::kStrong ? 0 : 1; }
  // Returns the line whose turn it is; nullopt if none can advance. The lines alternate.
  std::optional<size_t> next_line(ShardId shard, const ShardLines& parked) const;

  ShardSet& shards_;
  std::map<ShardId, ShardLines> lines_;
  int64_t next_check_ms_ = 0;
};

}  // namespace capstan
