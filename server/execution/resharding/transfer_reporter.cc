#include "server/execution/resharding/transfer_reporter.h"

#include <utility>

#include "base/check.h"
#include "cluster/map/transfer_mutant.h"
#include "server/shard/quorums/shard_quorums.h"

namespace capstan {
namespace {

uint64_t user_keys_in(Shard& shard, SlotRange slots) {
  uint64_t keys = 0;
  for (Database database = 0; database < kUserDatabases; ++database)
    keys += shard.keyspace().slots().keys(database, slots.first, slots.end);
  return keys;
}

bool stores_hints(Shard& shard) { return shard.quorums() == nullptr || shard.quorums()->report().hint_bytes != 0; }

// The deletions arrive in the Raft log, so they would use up the credit that the replica needs for clients' writes.
bool keeps_up_with_erasure(Shard& shard) {
  const ReplicaView replica = shard.replica();
  if (!replica.is_complete()) return true;
  if (!shard.keyspace().credit().allows(lmdb_store::Flow::kErasure)) return false;
  const int64_t tolerable_lag_ms = replica.applied_index() < replica.raft().commit() ? 100 : 1000;
  return replica.current_since(boot_ns() - tolerable_lag_ms * consensus::kMillisecond);
}

}  // namespace

std::optional<cluster::TransferReport> TransferReporter::report(HasTask has_task) {
  cluster::TransferReport next;
  if (const std::optional<cluster::SlotTransfer>& transfer = gate_.layout().transfer) {
    if (std::exchange(phase_revision_, transfer->phase_revision) != transfer->phase_revision) {
      must_settle_.clear();
      remind_ms_.clear();
    }
    for (const ShardId id : {transfer->source, transfer->target}) {
      Shard* const shard = shards_.find(id);
      if (shard == nullptr) continue;
      ++next.shards;
      (id == transfer->source ? next.source_keys : next.target_keys) = user_keys_in(*shard, transfer->slots);
      if (gate_.hands_over(id)) hasten_settling(*shard, host_.turn.monotonic_now_ms());
    }
    const bool stays_completed = report_.phase_revision == phase_revision_ && transfer->closes_slots();
    if (stays_completed || has_completed(*transfer, has_task)) next.phase_revision = phase_revision_;
  }
  if (next == report_) return std::nullopt;
  return report_ = next;
}

bool TransferReporter::has_completed(const cluster::SlotTransfer& transfer, HasTask has_task) {
  using cluster::TransferPhase;
  const auto in_both_shards = [&](absl::FunctionRef<bool(Shard&)> holds) {
    bool all = true;
    for (const ShardId id : {transfer.source, transfer.target}) {
      Shard* const shard = shards_.find(id);
      if (shard != nullptr && shard->clustered()) all &= holds(*shard);
    }
    return all;
  };
  if (transfer.phase == TransferPhase::kCopying) return in_both_shards([this](Shard& each) { return is_ready(each); });
  if (transfer.phase == TransferPhase::kSettling) {
    return is_mutant(cluster::TransferMutant::kReportsBeforeWritesSettle) ||
           in_both_shards([this](Shard& each) { return has_settled(each); });
  }
  if (transfer.phase >= TransferPhase::kErasing) return in_both_shards(keeps_up_with_erasure);
  if (!gate_.all_workers_know_phase()) return false;
  if (transfer.phase == TransferPhase::kAcquired) {
    return gate_.has_acquired(transfer.target) &&
           !has_task([&](const Task& task) { return task.shard == transfer.source && gate_.is_misrouted(task); });
  }
  const auto must_end = [&](const Task& task) {
    return !task.remote && gate_.affects(task) &&
           !SlotUse::of(task, transfer.slots).is_plain_local_read(task.consistency);
  };
  return transfer.phase == TransferPhase::kDraining && !has_task(must_end);
}

bool TransferReporter::should_hold_replica(const Shard& shard) const {
  const cluster::ShardPlacement* const placed = shards_.placement_of(shard.id());
  return placed == nullptr || placed->find(host_.nodes().me) != nullptr;
}

bool TransferReporter::is_ready(Shard& shard) const {
  constexpr consensus::Time kTolerableCopyLag = 1000 * consensus::kMillisecond;
  if (stores_hints(shard)) return false;
  const ReplicaView replica = shard.replica();
  return !should_hold_replica(shard) || (replica.is_complete() && replica.current_since(boot_ns() - kTolerableCopyLag));
}

// The gate lets no further write to the slots through, while other slots may get some all the time. A hint is deleted
// only once it has settled.
bool TransferReporter::has_settled(Shard& shard) {
  CHECK(gate_.hands_over(shard.id()), "moving slots rule 1: no write reaches the slots after the report");
  CHECK(phase_revision_ == gate_.layout().transfer->phase_revision,
        "moving slots rule 3: the writes that must settle are those of this phase");
  if (!shard.replica().exists()) return !should_hold_replica(shard) && !stores_hints(shard);
  const Clock& writes = must_settle_.try_emplace(shard.id(), shard.clocks().held_writes()).first->second;
  return shard.replica().is_complete() && shard.clocks().has_settled(writes) && !stores_hints(shard);
}

// Commands are waiting, so the leader does not leave settling to its timer.
void TransferReporter::hasten_settling(Shard& shard, int64_t now_ms) {
  constexpr int64_t kReminderMs = 100;
  if (!shard.replica().exists()) return;
  if (shard.replica().can_propose()) shard.control().settle_applied(boot_ns());
  int64_t& remind_ms = remind_ms_.try_emplace(shard.id(), now_ms + kReminderMs).first->second;
  if (now_ms < remind_ms) return;
  remind_ms = now_ms + kReminderMs;
  shard.control().drive_move(cluster::MovePhase::kJoint, host_.nodes().me, boot_ns());
}

}  // namespace capstan
