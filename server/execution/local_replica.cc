#include "server/execution/local_replica.h"

#include <algorithm>
#include <utility>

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
  const GroupMember& member = *shard_.member();
  const bool lacks_vote = own->voter && !switching && !member.votes();
  return lacks_vote || !member.whole() || !member.group().current_since(now - kTolerableLag);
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
  if (!shard_.founded_as() || exists(placement) || shard_.member()->group().leads() ||
      shard_.keyspace().flusher().flushing())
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
    last_served_ = shard_.member()->wire_clock();
  }
  shard_.set_coordinates(coordinates);
}

// A replica that no longer coordinates, or not yet, may still lead.
Clock LocalReplica::last_served() const {
  Clock served = last_served_;
  if (shard_.member() != nullptr && !shard_.coordinates())
    served.set(shard_.log(), std::max(served[shard_.log()], shard_.member()->applied()));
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
  GroupMember& member = *shard_.member();
  if (now >= next_reminder_) {
    next_reminder_ = now + kReminderInterval;
    member.writers().restart_exchange();
    // A restarted replica learns only from a new Raft entry what has settled.
    if (placement.phase == MovePhase::kJoint) member.settle_all(now);
    if (placement.phase == MovePhase::kForced) member.force_sole_voter(node_, now);
  }
  completed_ = completed_ || (member.whole() && has_completed(placement, idle, now));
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
  const GroupMember& member = *shard_.member();
  const bool stays = cluster::replica_on(placement.next, node_) != nullptr;
  if (placement.phase == MovePhase::kJoint) return earlier_writes_have_settled(stays);
  const QuorumReport quorums = shard_.quorums()->report();
  if (placement.phase == MovePhase::kCopying) {
    if (cluster::replica_on(placement.replicas, node_) != nullptr) return !quorums.recovering;
    return idle && quorums.hint_bytes == 0 && member.current_since(std::max(phase_began_, now - kTolerableLag));
  }
  if (!has_applied_voters(placement.next)) return false;
  return stays ? member.current_since(phase_began_) && !quorums.recovering : idle && !member.group().leads();
}

// A replica that leaves also waits for records that it holds but cannot apply yet: it may have the only copy.
bool LocalReplica::earlier_writes_have_settled(bool stays) {
  const WriterLogs& writers = shard_.member()->writers();
  if (!must_settle_) must_settle_ = stays ? writers_of(shard_.keyspace().meta().applied()) : writers.held();
  return writers.settled().covers(shard_.member()->retired_writers().read(*must_settle_));
}

bool LocalReplica::has_applied_voters(const cluster::ReplicaSet& replicas) const {
  const consensus::Group& group = shard_.member()->group();
  const consensus::Configuration& configuration = group.configuration();
  if (configuration.joint() || group.log().configuration_index() > shard_.member()->applied()) return false;
  const cluster::PlacedReplica* const own = cluster::replica_on(replicas, node_);
  if (own != nullptr && own->voter != configuration.is_voter(group.self())) return false;
  std::vector<std::string> actual;
  for (const consensus::Member& voter : configuration.voters()) actual.push_back(voter.node);
  std::vector<std::string> wanted;
  for (const cluster::PlacedReplica& replica : replicas) {
    if (replica.voter) wanted.push_back(replica.node);
  }
  return std::is_permutation(actual.begin(), actual.end(), wanted.begin(), wanted.end());
}

}  // namespace capstan
