// Tracks which of a worker's shards are awake. The loop visits only those, so idle shards do not slow down the others.
// A shard wakes when it is used, at its deadline, and when a sync advances over its journal entries. All wake at a
// fixed interval, for their periodic work. A *passive* shard has no replica here and only forwards commands, so neither
// its use nor that interval wakes it. Belongs to the worker.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

#include "base/ids.h"
#include "consensus/types.h"
#include "lmdb-store/journal/journal_format.h"

namespace capstan {

class ShardActivity {
 public:
  void add(ShardId id) {
    if (shards_.size() <= id) shards_.resize(id + 1);
    shards_[id] = {.state = State::kUsed};
  }
  void remove(ShardId id) { shards_[id] = {}; }

  bool is_awake(ShardId id) const { return shards_[id].state > State::kAsleep; }
  // Keeps an open shard awake for the rest of this loop iteration and the next one.
  void wake(ShardId id) { shards_[id].state = State::kUsed; }
  void note_used(ShardId id) {
    if (!shards_[id].is_passive) wake(id);
  }
  void set_passive(ShardId id, bool passive) { shards_[id].is_passive = passive; }
  void note_all_used() {
    for (Activity& shard : shards_) {
      if (shard.state != State::kClosed) shard.state = State::kUsed;
    }
  }

  // Call it before a loop iteration visits the shards.
  void wake_due(consensus::Time now, consensus::Time interval) {
    const bool all = now - woke_all_at_ >= interval;
    if (all) woke_all_at_ = now;
    wake_if([&](const Activity& shard) { return (all && !shard.is_passive) || shard.deadline <= now; });
  }
  void note_synced(lmdb_store::Position synced) {
    const lmdb_store::Position before = std::exchange(synced_, synced);
    if (before != synced) wake_if([before](const Activity& shard) { return shard.journal_end > before; });
  }
  // This iteration does the work that the uses so far have caused. Only a later use needs another one.
  void begin_visit(ShardId id) {
    if (shards_[id].state == State::kUsed) shards_[id].state = State::kUsedBefore;
  }
  // A timer may make a shard write to the journal too. The sync must then wake it, as after a use.
  void await_sync(ShardId id) { shards_[id].state = std::max(shards_[id].state, State::kUsedBefore); }
  // Ends the loop iteration of a shard that is awake. next_deadline() is called if it falls asleep.
  template <typename RequestDeadline>
  void end_visit(ShardId id, lmdb_store::Position journal_end, RequestDeadline next_deadline) {
    Activity& shard = shards_[id];
    if (shard.state != State::kDue) shard.journal_end = journal_end;
    shard.state = shard.state == State::kUsed ? State::kUsedBefore : State::kAsleep;
    if (shard.state == State::kAsleep) shard.deadline = next_deadline();
  }
  // The earliest deadline of the shards that are asleep.
  consensus::Time next_deadline() const {
    consensus::Time next = INT64_MAX;
    for (const Activity& shard : shards_) {
      if (shard.state == State::kAsleep) next = std::min(next, shard.deadline);
    }
    return next;
  }

 private:
  enum class State : uint8_t { kClosed, kAsleep, kDue, kUsedBefore, kUsed };
  struct Activity {
    State state = State::kClosed;
    bool is_passive = false;
    consensus::Time deadline = INT64_MAX;
    lmdb_store::Position journal_end = 0;  // after its last use
  };

  template <typename Condition>
  void wake_if(Condition is_due) {
    for (Activity& shard : shards_) {
      if (shard.state == State::kAsleep && is_due(shard)) shard.state = State::kDue;
    }
  }

  std::vector<Activity> shards_;  // by id
  consensus::Time woke_all_at_ = 0;
  lmdb_store::Position synced_ = 0;
};

}  // namespace capstan
