#include "cluster/map/move_planner.h"

#include <algorithm>
#include <set>
#include <utility>

#include "cluster/map/transfer_mutant.h"

namespace capstan::cluster {
namespace {

ReplicaSet replicas_missing_from(const ReplicaSet& other, ReplicaSet replicas) {
  std::erase_if(replicas, [&](const PlacedReplica& replica) { return replica_on(other, replica.node) != nullptr; });
  return replicas;
}

// Replicas are replaced one at a time, so that the others keep serving weak commands.
ReplicaSet next_replicas(const ShardPlacement& shard, Epoch epoch) {
  const ReplicaSet outgoing = replicas_missing_from(shard.target, shard.replicas);
  const ReplicaSet incoming = replicas_missing_from(shard.replicas, shard.target);
  ReplicaSet next = shard.target;
  if (outgoing.size() > 1 && !incoming.empty()) {
    const auto same_role = std::find_if(incoming.begin(), incoming.end(),
                                        [&](const auto& replica) { return replica.voter == outgoing.back().voter; });
    next = shard.replicas;
    std::find(next.begin(), next.end(), outgoing.back())->node =
        same_role != incoming.end() ? same_role->node : incoming.front().node;
  }
  for (PlacedReplica& replica : next) {
    const PlacedReplica* const existing = replica_on(shard.replicas, replica.node);
    replica.created = existing != nullptr ? existing->created : epoch;
  }
  return next;
}

bool copies_in_vain(const ShardPlacement& shard) {
  return shard.phase == MovePhase::kCopying &&
         !replicas_missing_from(shard.target, replicas_missing_from(shard.replicas, shard.next)).empty();
}

bool end_phase(ClusterMap& map, ShardId id, const ProgressOf& progress_of) {
  ShardPlacement& shard = map.shards.at(id);
  if (copies_in_vain(shard)) {
    shard.next.clear();
    shard.phase = MovePhase::kNone;
  } else if (shard.phase == MovePhase::kNone || !awaited_nodes(map, id, progress_of).empty()) {
    return false;
  } else if (shard.phase < MovePhase::kSwitching) {
    shard.phase = shard.phase == MovePhase::kCopying ? MovePhase::kJoint : MovePhase::kSwitching;
  } else {
    shard.replicas = std::exchange(shard.next, {});
    shard.phase = MovePhase::kNone;
  }
  shard.phase_epoch = map.epoch;
  return true;
}

// A node takes part in one copy at a time. Copies that wait for a node that is down do not count.
bool start_moves(ClusterMap& map, const ProgressOf& progress_of) {
  std::set<std::string> busy;
  const auto is_up = [&](const std::string& node) { return progress_of(node) != nullptr; };
  for (const auto& [id, shard] : map.shards) {
    if (shard.phase != MovePhase::kCopying) continue;
    const std::vector<std::string> nodes = shard.participants();
    if (std::all_of(nodes.begin(), nodes.end(), is_up)) busy.insert(nodes.begin(), nodes.end());
  }
  bool started = false;
  for (auto& [id, shard] : map.shards) {
    if (shard.phase != MovePhase::kNone || shard.at_target()) continue;
    shard.next = next_replicas(shard, map.epoch);
    const std::vector<std::string> nodes = shard.participants();
    if (!std::all_of(nodes.begin(), nodes.end(),
                     [&](const auto& node) { return is_up(node) && !busy.contains(node); })) {
      shard.next.clear();
      continue;
    }
    if (nodes.size() > shard.replicas.size()) busy.insert(nodes.begin(), nodes.end());
    shard.phase = MovePhase::kCopying;
    shard.phase_epoch = map.epoch;
    started = true;
  }
  return started;
}

bool remove_drained_nodes(ClusterMap& map, const ProgressOf& progress_of) {
  const auto is_drained = [&](const MapNode& node) {
    const NodeProgress* const progress = progress_of(node.name);
    return node.leaving && progress != nullptr && progress->drained &&
           std::none_of(map.shards.begin(), map.shards.end(), [&](const auto& each) {
             return each.second.find(node.name) || replica_on(each.second.target, node.name);
           });
  };
  return std::erase_if(map.nodes, is_drained) > 0;
}

// `completed` is the revision that the node's report names. An attempt has three: copying, draining and settling.
bool is_excused(const ClusterMap& map, const MapNode& node, uint64_t completed) {
  const SlotTransfer& transfer = *map.layout.transfer;
  if (is_mutant(TransferMutant::kIgnoresNodesWithoutReplica))
    return transfer.closes_slots() && map.shards.at(transfer.source).find(node.name) == nullptr;
  if (!is_mutant(TransferMutant::kAcceptsEarlierReports) || transfer.phase > TransferPhase::kSettling) return false;
  const uint64_t earlier_phases = transfer.phase == TransferPhase::kSettling ? 2 : transfer.closes_slots() ? 1 : 0;
  return transfer.attempt > 0 && completed >= transfer.id && completed + earlier_phases < transfer.phase_revision;
}

}  // namespace

void NodeProgress::merge(const NodeProgress& other) {
  epoch = std::min(epoch, other.epoch);
  drained = drained && other.drained;
  completed.insert(other.completed.begin(), other.completed.end());
  keys.insert(other.keys.begin(), other.keys.end());
}

void NodeProgress::encode(Encoder& out) const {
  out.varint(epoch);
  out.u8(drained);
  for (const auto* const by_shard : {&completed, &keys}) {
    out.varint(by_shard->size());
    for (const auto& [shard, number] : *by_shard) {
      out.u16(static_cast<uint16_t>(shard));
      out.varint(number);
    }
  }
  if (transfer != TransferReport()) transfer.encode(out);
}

NodeProgress NodeProgress::decode(Decoder& in) {
  NodeProgress progress{in.varint(), in.u8() != 0};
  for (auto* const by_shard : {&progress.completed, &progress.keys}) {
    for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
      const ShardId shard = in.u16();
      (*by_shard)[shard] = in.varint();
    }
  }
  if (in.remaining() > 0) progress.transfer = TransferReport::decode(in);
  return progress;
}

std::vector<std::string> awaited_nodes(const ClusterMap& map, ShardId id, const ProgressOf& progress_of) {
  ShardPlacement shard = map.shards.at(id);
  const bool queued = shard.phase == MovePhase::kNone;
  if (queued) shard.next = next_replicas(shard, map.epoch);
  std::vector<std::string> nodes = shard.participants();
  std::erase_if(nodes, [&](const std::string& node) {
    const NodeProgress* const progress = progress_of(node);
    return progress != nullptr &&
           (queued || (progress->completed.contains(id) && progress->completed.at(id) == shard.phase_epoch));
  });
  return nodes;
}

// Nodes without a replica report too, because they take blind writes. A report counts only for its own phase, and so
// for its own attempt.
std::vector<std::string> nodes_behind_transfer(const ClusterMap& map, const ProgressOf& progress_of) {
  const SlotTransfer& transfer = *map.layout.transfer;
  std::vector<std::string> behind;
  for (const MapNode& node : map.nodes) {
    const NodeProgress* const progress = progress_of(node.name);
    if (progress == nullptr && transfer.phase >= TransferPhase::kErasing) continue;
    const uint64_t completed = progress != nullptr ? progress->transfer.completed() : 0;
    if (completed != transfer.phase_revision && !is_excused(map, node, completed)) behind.push_back(node.name);
  }
  return behind;
}

bool advance_moves(ClusterMap& map, const ProgressOf& progress_of) {
  bool changed = remove_drained_nodes(map, progress_of);
  for (const auto& [id, shard] : map.shards) changed |= end_phase(map, id, progress_of);
  return start_moves(map, progress_of) || changed;
}

}  // namespace capstan::cluster
