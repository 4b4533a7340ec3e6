// Follows how far a replica's applied entries are behind its committed ones. They lag while their rows are fetched,
// while write credit is lacking, and while the entries of an earlier start are replayed.
#pragma once

#include "consensus/group.h"

namespace capstan {

class ApplyLag {
 public:
  // replay_end: the commit index at the start.
  ApplyLag(consensus::Index applied, consensus::Index replay_end) : applied_(applied), replay_end_(replay_end) {}

  // Once per loop iteration, after entries were applied.
  void update(const consensus::Group& group, consensus::Index applied);

  // Until these are applied, the replica lacks writes that it may have shown before its restart.
  uint64_t entries_to_replay() const { return replay_end_ - std::min(applied_, replay_end_); }
  // As the leader, it would not serve for a noticeable time.
  bool is_long() const { return entries_ > kLongEntries; }
  // It should take no further entries. This bounds its memory, and the time that a failover to it takes.
  // Three quarters of its room are kept for the first entry of a new leader, and those before it.
  bool is_full(uint64_t max_bytes) const { return entries_ > kMaxEntries / divisor_ || bytes_ > max_bytes / divisor_; }
  // As consensus::Group::current_at(), for the applied entries.
  consensus::Time current_at() const { return current_at_; }

 private:
  static constexpr uint64_t kLongEntries = 2048;
  static constexpr uint64_t kMaxEntries = 32'768;

  consensus::Index applied_;
  const consensus::Index replay_end_;
  uint64_t entries_ = 0;
  uint64_t bytes_ = 0;
  uint64_t divisor_ = 1;
  consensus::Time current_at_ = INT64_MIN;
  // The next value of current_at_, once that index is applied.
  consensus::Index awaited_index_ = 0;
  consensus::Time awaited_time_ = INT64_MIN;
};

}  // namespace capstan
