#include "server/execution/local_replica.h"

#include <algorithm>
#include <utility>

#include "base/mutant.h"
#include "server/process/log.h"
#include "server/shard/quorums/shard_quorums.h"

namespace capstan {

using cluster::MovePhase;
using cluster::ShardPlacement;

constexpr consensus::Time kTolerableLag = 3000 * consensus::kMillisecond;

bool LocalReplica::exists(const ShardPlacement& placement) const {
  const cluster::PlacedReplica* const placed = placement.find(node_);
  return placed != nullptr && shard_.founded_as() == placed->peer_id(disk_);
}

bool LocalReplica::is_catching_up(const ShardPlacement& placement, consensus::Time now) const {
  const bool switching = placement.phase == MovePhase::kSwitching;
  const cluster::PlacedReplica* const own = cluster::replica_on(switching ? placement.next : placement.replicas, node_);
  if (own == nullptr) return false;
  if (!exists(placement)) return true;
  const ReplicaView replica = shard_.replica();
  const bool lacks_vote = own->voter && !switching && !replica.votes();
  return lacks_vote || !replica.is_complete() || !replica.raft().current_since(now - kTolerableLag);
}

Result<bool> LocalReplica::create_if_missing(const ShardPlacement& placement) {
  if (shard_.founded_as()) return false;
  shard_.set_log(placement.log);
  const cluster::PlacedReplica* const placed = placement.find(node_);
  if (placed == nullptr || shard_.is_erasing()) return false;
  const consensus::PeerId self = placed->peer_id(disk_);
  const bool replaces_disk = placement.expects_data_on(node_) && !placement.first_voters.is_member(self);
  if (Result<> created = shard_.found(self, placement.log, placement.first_voters, replaces_disk); !created)
    return created.error();
  return true;
}

bool LocalReplica::delete_if_obsolete(const ShardPlacement& placement) {
  if (!shard_.founded_as() || exists(placement) || shard_.replica().leads() || shard_.keyspace().flusher().flushing())
    return false;
  last_served_ = last_served();
  shard_.delete_replica();
  log_info("shard " + std::to_string(shard_.id()) + ": the replica has moved away and is deleted here");
  return true;
}

void LocalReplica::update_coordination(const ShardPlacement& placement) {
  const std::vector<std::string> nodes = placement.coordinators();
  const bool coordinates = exists(placement) && std::count(nodes.begin(), nodes.end(), node_) > 0;
  if (coordinates) {
    last_served_.clear();
  } else if (shard_.serves(Level::kLocal)) {
    last_served_ = shard_.clocks().visible_at(Level::kLocal);
  }
  shard_.set_coordinates(coordinates);
}

// A replica that no longer coordinates, or not yet, may still lead.
Clock LocalReplica::last_served() const {
  Clock served = last_served_;
  if (shard_.replica().exists() && !shard_.coordinates())
    served.set(shard_.log(), std::max(served[shard_.log()], shard_.replica().applied_index()));
  // While this replica catches up, forwarded commands follow the writes that it has taken.
  const bool forwards = !shard_.serves(Level::kLocal) || shard_.replica().fetches_history();
  if (shard_.coordinates() && forwards && !is_mutant(RebuildMutant::kForgetsOwnWrites)) {
    if (const std::optional<Dot> own = shard_.clocks().unsettled_own_write()) served.merge({*own});
  }
  return served;
}

bool LocalReplica::advance(const ShardPlacement& placement, bool idle, consensus::Time now) {
  constexpr consensus::Time kReminderInterval = 500 * consensus::kMillisecond;
  if (!exists(placement)) return false;
  if (std::exchange(phase_epoch_, placement.phase_epoch) != placement.phase_epoch) {
    phase_began_ = next_reminder_ = now;
    must_settle_.reset();
    completed_ = reported_damage_ = false;
  }
  if (now >= next_reminder_) {
    next_reminder_ = now + kReminderInterval;
    shard_.control().drive_move(placement.phase, node_, now);
  }
  completed_ = completed_ || (shard_.replica().is_complete() && has_completed(placement, idle, now));
  if (!needs_leaving_replica(placement)) return completed_;
  if (!std::exchange(reported_damage_, true))
    log_warning("shard " + std::to_string(shard_.id()) + ": the move waits until this replica has no damaged keys");
  return false;
}

// A replica that the move deletes may have the only intact copy of the keys that this one has lost.
bool LocalReplica::needs_leaving_replica(const ShardPlacement& placement) const {
  const auto leaves = [&](const std::string& node) { return cluster::replica_on(placement.next, node) == nullptr; };
  return shard_.keyspace().damage().damaged() && !leaves(node_) &&
         std::any_of(placement.replicas.begin(), placement.replicas.end(),
                     [&](const cluster::PlacedReplica& replica) { return leaves(replica.node); });
}

bool LocalReplica::has_completed(const ShardPlacement& placement, bool idle, consensus::Time now) {
  const ReplicaView replica = shard_.replica();
  const bool stays = cluster::replica_on(placement.next, node_) != nullptr;
  if (placement.phase == MovePhase::kJoint) return earlier_writes_have_settled(stays);
  const QuorumReport quorums = shard_.quorums()->report();
  if (placement.phase == MovePhase::kCopying) {
    if (cluster::replica_on(placement.replicas, node_) != nullptr) return !quorums.recovering;
    return idle && quorums.hint_bytes == 0 && replica.current_since(std::max(phase_began_, now - kTolerableLag));
  }
  if (!has_applied_voters(placement.next)) return false;
  return stays ? replica.current_since(phase_began_) && !quorums.recovering : idle && !replica.leads();
}

// A replica that leaves also waits for records that it holds but cannot apply yet: it may have the only copy.
bool LocalReplica::earlier_writes_have_settled(bool stays) {
  if (!must_settle_)
    must_settle_ = stays ? writers_of(shard_.keyspace().meta().applied()) : shard_.clocks().held_writes();
  return shard_.clocks().has_settled(*must_settle_);
}

bool LocalReplica::has_applied_voters(const cluster::ReplicaSet& replicas) const {
  const std::optional<std::vector<std::string>> actual = shard_.replica().applied_voters();
  const cluster::PlacedReplica* const own = cluster::replica_on(replicas, node_);
  if (!actual || (own != nullptr && own->voter != shard_.replica().votes())) return false;
  std::vector<std::string> wanted;
  for (const cluster::PlacedReplica& replica : replicas) {
    if (replica.voter) wanted.push_back(replica.node);
  }
  return std::is_permutation(actual->begin(), actual->end(), wanted.begin(), wanted.end());
}

}  // namespace capstan
