#include "server/node/worker/sync_scheduler.h"

namespace capstan {

Result<> SyncScheduler::sync_now_or_soon(Position before) {
  // Commit indexes and delayed entries are written without a sync of their own.
  constexpr uint64_t kFewBytes = 64 << 10;
  const Position synced = journal_.synced();
  if (synced >= requested_ && synced + kFewBytes >= before && journal_.syncs_quickly()) return journal_.sync();
  sync_soon();
  return {};
}

void SyncScheduler::sync_soon() {
  if (lacks(journal_.written())) journal_.request_sync();
  requested_ = journal_.written();
}

void SyncScheduler::serve(const SyncDemand& demand, consensus::Time now) {
  if (lacks(demand.following)) {
    follows_until_ = now + kFollowerMemory;
  } else if (!lacks(delayed_)) {
    delayed_ = demand.leading;
    delayed_until_ = now < follows_until_ && journal_.syncs_quickly() ? now + kLeaderDelay : now;
  }
  if (deadline(demand) <= now) sync_soon();
}

consensus::Time SyncScheduler::deadline(const SyncDemand& demand) const {
  if (lacks(std::max(demand.following, demand.committing))) return 0;
  return lacks(delayed_) ? delayed_until_ : lacks(demand.leading) ? 0 : INT64_MAX;
}

}  // namespace capstan
