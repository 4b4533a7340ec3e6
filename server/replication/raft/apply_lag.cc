#include "server/replication/raft/apply_lag.h"

namespace capstan {

void ApplyLag::update(const consensus::Group& group, consensus::Index applied) {
  applied_ = applied;
  entries_ = group.rebuilding() ? 0 : group.commit() - applied;
  bytes_ = 0;
  for (uint64_t i = 1; i <= entries_ && entries_ <= kMaxEntries; ++i) bytes_ += group.log().bytes_at(applied + i);
  if (applied < awaited_index_) return;
  current_at_ = awaited_time_;
  awaited_index_ = group.commit();
  awaited_time_ = group.current_at();
}

}  // namespace capstan
