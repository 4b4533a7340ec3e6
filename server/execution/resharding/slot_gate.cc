#include "server/execution/resharding/slot_gate.h"

#include <utility>

#include "server/feed/transfer_state.h"
#include "server/process/log.h"

namespace capstan {

using cluster::TransferPhase;

void SlotGate::adopt(cluster::LayoutSnapshot layout) {
  if (!is_closed()) closed_since_ms_ = monotonic_ms();
  layout_ = std::move(layout);
  is_initial_ = layout_->is_initial();
  unacquired_.clear();
  for (const auto& shard : shards_) configure(*shard);
  update_guards();
}

void SlotGate::worker_adopted(uint64_t revision, unsigned workers) {
  if (++adoptions_[revision] < workers) return;
  adopted_by_all_ = std::max(adopted_by_all_, revision);
  adoptions_.erase(adoptions_.begin(), adoptions_.upper_bound(revision));
}

// Expiry and eviction stop before the release, so that the source's feed has no change to the slots after it.
void SlotGate::configure(Shard& shard) {
  if (is_initial_) return;
  const auto entry = layout_->shards.find(shard.id());
  const SlotRange shown = entry != layout_->shards.end() ? entry->second.slots : SlotRange{0, 0};
  SlotRange active = shown;
  if (hands_over(shard.id()) && shard.id() == layout_->transfer->source) active.end = layout_->transfer->slots.first;
  shard.set_slots(shown, active);
  shard.set_in_transfer(layout_->transfer && layout_->transfer->involves(shard.id()));
  if (entry != layout_->shards.end() && entry->second.acquired != 0) unacquired_.insert(shard.id());
  update_guards();
}

void SlotGate::update_guards() {
  guards_any_ = !unacquired_.empty() || (layout_->transfer && layout_->transfer->phase == TransferPhase::kSettling);
}

bool SlotGate::holds(const SlotUse& use, ShardId shard, const Consistency& consistency) const {
  const bool touches = layout_->transfer->involves(shard) ? use.may_touch_slots() : use.names_slots();
  return touches && !use.is_plain_local_read(consistency);
}

// ---- tasks

bool SlotGate::hands_over(ShardId shard) const {
  const std::optional<cluster::SlotTransfer>& transfer = layout_->transfer;
  return transfer && transfer->phase == TransferPhase::kSettling && transfer->involves(shard);
}

bool SlotGate::affects(const Task& task) const {
  const std::optional<cluster::SlotTransfer>& transfer = layout_->transfer;
  return transfer && transfer->involves(task.shard) && SlotUse::of(task, transfer->slots).may_touch_slots();
}

bool SlotGate::is_misrouted(const Task& task) const {
  const Result<Router::Route> route = route_of(task, host_.turn.router());
  return !route || route->shard != task.shard || (route->spans && !task.spans);
}

SlotGate::Verdict SlotGate::check_slots(const Task& task) {
  if (const BranchRequest* const request = task.branch_request())
    return request->calls.empty() || has_acquired(task.shard) ? Verdict::kRun : Verdict::kWait;
  if (task.as<TransferStep>() != nullptr) return Verdict::kRun;
  const std::optional<cluster::SlotTransfer>& transfer = layout_->transfer;
  const bool is_party = transfer && transfer->involves(task.shard);
  const bool affected = is_party && affects(task);
  // The source keeps its keys until every node routes to the target.
  if (affected && task.shard == transfer->source && transfer->phase != TransferPhase::kErasing &&
      SlotUse::of(task, transfer->slots).is_plain_local_read(task.consistency))
    return transfer->phase == TransferPhase::kAcquired || !is_misrouted(task) ? Verdict::kRun : Verdict::kReroute;
  if (affected && transfer->phase == TransferPhase::kSettling) return Verdict::kWait;
  if (is_misrouted(task)) return Verdict::kReroute;
  if (!unacquired_.contains(task.shard) || !shards_[task.shard].serves(task.level())) return Verdict::kRun;
  const bool lacks_only_moving_slots = is_party && layout_->shards.at(task.shard).acquired == transfer->id;
  return has_acquired(task.shard) || (lacks_only_moving_slots && !affected) ? Verdict::kRun : Verdict::kWait;
}

// A replica that a move brings here later serves only once it is up to date.
bool SlotGate::has_acquired(ShardId id) {
  if (!unacquired_.contains(id)) return true;
  // A worker with the old table still sends LOCAL reads to the source, where they would miss the target's writes.
  const std::optional<cluster::SlotTransfer>& transfer = layout_->transfer;
  if (transfer && transfer->phase == TransferPhase::kAcquired && transfer->target == id && !all_workers_know_phase())
    return false;
  Shard* const shard = shards_.find(id);
  const cluster::ShardPlacement* const placed = shards_.placement_of(id);
  try {
    const bool is_here = shard != nullptr && (placed == nullptr || placed->find(host_.nodes().me) != nullptr);
    if (is_here && backup::applied_transfer_state(shard->keyspace()).acquired < layout_->shards.at(id).acquired)
      return false;
  } catch (const lmdb_store::DamagedData&) {
    log_warning("shard " + std::to_string(id) + ": the record of its last split or merge is damaged");
  }
  unacquired_.erase(id);
  update_guards();
  return true;
}

bool SlotGate::refresh() {
  const bool guarded = guards_any_;
  for (const ShardId id : std::set(unacquired_)) has_acquired(id);
  return guarded;
}

}  // namespace capstan
