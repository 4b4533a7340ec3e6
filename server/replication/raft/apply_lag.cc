#include "server/replication/raft/apply_lag.h"

namespace capstan {

void ApplyLag::update(const consensus::Group& group, consensus::Index applied) {
  const uint64_t entries = group.rebuilding() ? 0 : group.commit() - applied;
  if (applied != applied_ || entries != entries_) {
    applied_ = applied;
    entries_ = entries;
    bytes_ = 0;
    for (uint64_t i = 1; i <= entries && entries <= kMaxEntries; ++i) bytes_ += group.log().bytes_at(applied + i);
  }
  divisor_ = entries > 0 && group.log().term_at(group.commit()) < group.term() ? 1 : 4;
  if (applied < awaited_index_) return;
  current_at_ = awaited_time_;
  awaited_index_ = group.commit();
  awaited_time_ = group.current_at();
}

}  // namespace capstan
