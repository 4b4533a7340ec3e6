#include "cluster/map/move_planner.h"

#include <algorithm>
#include <set>
#include <utility>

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
  ShardPlacement& shard = map.shards[id];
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
  for (const ShardPlacement& shard : map.shards) {
    if (shard.phase != MovePhase::kCopying) continue;
    const std::vector<std::string> nodes = shard.participants();
    if (std::all_of(nodes.begin(), nodes.end(), is_up)) busy.insert(nodes.begin(), nodes.end());
  }
  bool started = false;
  for (ShardPlacement& shard : map.shards) {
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
           std::none_of(map.shards.begin(), map.shards.end(), [&](const auto& shard) {
             return shard.find(node.name) || replica_on(shard.target, node.name);
           });
  };
  return std::erase_if(map.nodes, is_drained) > 0;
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
}

NodeProgress NodeProgress::decode(Decoder& in) {
  NodeProgress progress{in.varint(), in.u8() != 0};
  for (auto* const by_shard : {&progress.completed, &progress.keys}) {
    for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
      const ShardId shard = in.u16();
      (*by_shard)[shard] = in.varint();
    }
  }
  return progress;
}

std::vector<std::string> awaited_nodes(const ClusterMap& map, ShardId id, const ProgressOf& progress_of) {
  ShardPlacement shard = map.shards[id];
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

bool advance_moves(ClusterMap& map, const ProgressOf& progress_of) {
  bool changed = remove_drained_nodes(map, progress_of);
  for (ShardId id = 0; id < map.shards.size(); ++id) changed |= end_phase(map, id, progress_of);
  return start_moves(map, progress_of) || changed;
}

}  // namespace capstan::cluster
