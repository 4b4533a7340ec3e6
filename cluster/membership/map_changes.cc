#include "cluster/membership/map_changes.h"

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "base/identity_tag.h"
#include "cluster/map/even_placement.h"
#include "cluster/map/replica_placement.h"
#include "cluster/net/address.h"

namespace capstan::cluster {
namespace {

Error refused_change(std::string reason) { return {ErrorCode::kInvalid, std::move(reason)}; }
Error unknown_node(std::string_view name) {
  return refused_change("there is no node " + std::string(name.substr(0, 80)));
}

Result<PlacementPolicy> policy_of(const ClusterMap& map) {
  PlacementPolicy policy;
  for (const auto& [name, setting] : map.settings) {
    if (!PlacementPolicy::has_setting(name)) continue;
    if (const Result<> set = policy.set(name, setting.value); !set)
      return refused_change(name + ": " + set.error().message);
  }
  return policy;
}

std::vector<Node> staying_nodes(const ClusterMap& map) {
  std::vector<Node> nodes;
  for (const MapNode& node : map.nodes) {
    if (!node.leaving) nodes.push_back(node);
  }
  return nodes;
}

// A pinned target stays as long as its nodes do. Earlier releases derive the initial layout's placement from the ring.
Result<> update_targets(ClusterMap& map, Spreading spreading = Spreading::kEven) {
  const Result<PlacementPolicy> policy = policy_of(map);
  if (!policy) return policy.error();
  const std::vector<Node> nodes = staying_nodes(map);
  if (!map.layout.is_initial() || leading_node(nodes, *policy) != nullptr)
    return spread_replicas(map, *policy, spreading);
  const auto placed = place_replicas(nodes, *policy, map.layout);
  if (!placed) return placed.error();
  const auto stays = [&map](const PlacedReplica& replica) {
    const MapNode* const node = map.find(replica.node);
    return node != nullptr && !node->leaving;
  };
  for (auto& [id, shard] : map.shards) {
    shard.pinned = shard.pinned && shard.target.size() == placed->at(id).size() &&
                   std::all_of(shard.target.begin(), shard.target.end(), stays);
    if (!shard.pinned) shard.target = placed->at(id);
  }
  return {};
}

Result<> check_majority(ShardId id, const ReplicaSet& replicas, const IsUp& is_up) {
  size_t voters = 0;
  size_t up = 0;
  std::string missing;
  for (const PlacedReplica& replica : replicas) {
    if (!replica.voter) continue;
    ++voters;
    if (is_up(replica.node)) {
      ++up;
    } else {
      missing += ' ' + replica.node;
    }
  }
  if (2 * up > voters) return {};
  return refused_change("shard " + std::to_string(id) + " would have no majority: " + std::to_string(up) + " of " +
                        std::to_string(voters) + " voters (unavailable:" + missing + ')');
}

Result<> check_current_majority(ShardId id, const ShardPlacement& shard, const IsUp& is_up) {
  Result<> current = check_majority(id, shard.replicas, is_up);
  return current && shard.phase == MovePhase::kSwitching ? check_majority(id, shard.next, is_up) : current;
}

Result<> update_targets_safely(ClusterMap& map, const IsUp& is_up) {
  if (Result<> updated = update_targets(map); !updated) return updated;
  for (const auto& [id, shard] : map.shards) {
    if (shard.at_target()) continue;
    if (Result<> safe = check_majority(id, shard.target, is_up); !safe) return safe;
  }
  return {};
}

// Until the voters switch, the old replicas have everything, so the move can be cancelled.
void keep_replicas(ShardPlacement& shard, Epoch epoch, const IsUp& keeps) {
  const auto goes = [&keeps](const PlacedReplica& replica) { return !keeps(replica.node); };
  std::erase_if(shard.replicas, goes);
  if (std::erase_if(shard.next, goes) == 0) return;
  shard.phase_epoch = epoch;
  if (shard.phase == MovePhase::kSwitching) return;
  shard.phase = MovePhase::kNone;
  shard.next.clear();
}

// A split copies its keys again. The source of a merge is needed until every replica of the target has the keys.
bool has_needed_keys(const ShardLayout& layout, ShardId id) {
  const std::optional<SlotTransfer>& transfer = layout.transfer;
  return layout.shards.at(id).slots.size() != 0 ||
         (transfer && transfer->source == id && transfer->phase == TransferPhase::kAcquired);
}

Result<> place_new_shard(ClusterMap& map, const SlotTransfer& transfer, const DiskOfNode& disk_of) {
  ShardPlacement& shard = map.shards[transfer.target];
  if (Result<> updated = update_targets(map, Spreading::kFill); !updated) return updated;
  shard.log = LogId{LogId::kAgreedBit | with_identity_tag(mix64(map.cluster_id + map.epoch, transfer.target))};
  shard.replicas = shard.target;
  shard.phase_epoch = map.epoch;
  std::vector<consensus::Member> voters;
  for (PlacedReplica& replica : shard.replicas) {
    replica.created = map.epoch;
    if (!replica.voter) continue;
    if (disk_of(replica.node) == consensus::kNoPeer) return refused_change(replica.node + " is down");
    voters.push_back({replica.peer_id(disk_of(replica.node)), replica.node});
  }
  shard.first_voters = consensus::Configuration(std::move(voters));
  return {};
}

Result<> check_address_is_free(const ClusterMap& map, const Node& node) {
  for (const MapNode& other : map.nodes) {
    if (other.name == node.name || other.host != node.host) continue;
    if (other.port == node.port || other.cluster_port == node.cluster_port)
      return refused_change(other.name + " already has the address " + host_and_port(other.host, other.port));
  }
  return {};
}

}  // namespace

ClusterMap first_map(const Document& document, const Nodes& configured, const ShardLayout& layout) {
  ClusterMap map{.cluster_name = configured.cluster_name, .layout = layout};
  std::string founders = configured.cluster_name;
  for (const Founder& founder : document.founders) {
    founders += ' ' + founder.node + ' ' + std::to_string(founder.life);
    const Node* const listed = configured.find(founder.node);
    map.nodes.push_back({listed != nullptr ? *listed : Node{founder.node}, map.next_node_id++});
    map.nodes.back().zone = founder.zone;
  }
  map.cluster_id = hash64(founders);
  map.settings[std::string(kReplicasSetting)] = {std::to_string(document.replicas)};
  // A founder of an older release tags the logs only if all founders have its own tag.
  Generation generation = document.founders.empty() ? Generation::kUntagged : generation_of(document.founders[0].life);
  for (const Founder& founder : document.founders) {
    if (generation_of(founder.life) != generation) generation = Generation::kUntagged;
  }
  if (!document.empty() && std::ranges::all_of(document.founders, has_disk_tag, &Founder::life)) {
    generation = Generation::kMinReplicas;
    map.settings[std::string(kDefaultScopeSetting)] = {"cluster"};
  }
  for (const auto& [id, entry] : layout.shards) map.shards[id] = {};
  CHECK(update_targets(map).ok());
  for (auto& [id, shard] : map.shards) {
    shard.log = LogId{LogId::kAgreedBit | hash64(founders, id)};
    shard.log.value = with_identity_tag(shard.log.value, generation);
    shard.replicas = shard.target;
    std::vector<consensus::Member> voters;
    for (const Founder& founder : document.founders) {
      if (shard.find(founder.node) != nullptr) voters.push_back({founder.life, founder.node});
    }
    shard.first_voters = consensus::Configuration(std::move(voters));
  }
  for (const Node& node : configured.all) {
    if (map.find(node.name) == nullptr) map.nodes.push_back({node, map.next_node_id++});
  }
  // The bootstrap document has no placement policy, so a configured one is reached by moves.
  ClusterMap with_policy = map;
  return set_settings(with_policy, configured.placement, [](std::string_view) { return true; }) ? with_policy : map;
}

Result<> add_node(ClusterMap& map, const Node& node) {
  if (const MapNode* const member = map.find(node.name)) {
    if (member->host == node.host && member->port == node.port) return {};
    return refused_change("the cluster already has a node " + node.name + " at " +
                          host_and_port(member->host, member->port) + "; choose another name, or run CAPSTAN LEAVE " +
                          node.name + " FORCE if that node is gone");
  }
  if (map.nodes.size() == kMaxNodes) return refused_change("a cluster has at most 1024 nodes");
  if (Result<> free = check_address_is_free(map, node); !free) return free;
  map.nodes.push_back({node, map.next_node_id++, map.epoch});
  return update_targets(map);
}

Result<> update_node(ClusterMap& map, const Node& node) {
  Node* const member = map.find(node.name);
  if (member == nullptr) return unknown_node(node.name);
  return std::exchange(*member, node).zone == node.zone ? Result<>() : update_targets(map);
}

Result<> drain_node(ClusterMap& map, std::string_view name, const IsUp& is_up) {
  MapNode* const node = map.find(name);
  if (node == nullptr) return unknown_node(name);
  if (!is_up(name))
    return refused_change(node->name + " is down and cannot hand over its data; use FORCE if it is gone for good");
  node->leaving = true;
  return update_targets_safely(map, is_up);
}

Result<> remove_node(ClusterMap& map, std::string_view name, const IsUp& is_up) {
  if (map.find(name) == nullptr) return unknown_node(name);
  const IsUp stays = [name](std::string_view node) { return node != name; };
  const IsUp votes = [&](std::string_view node) { return stays(node) && is_up(node); };
  for (auto& [id, shard] : map.shards) {
    if (shard.find(name) == nullptr) continue;
    if (Result<> safe = check_current_majority(id, shard, votes); !safe) return safe;
    keep_replicas(shard, map.epoch, stays);
  }
  std::erase_if(map.nodes, [name](const MapNode& node) { return node.name == name; });
  return update_targets(map);
}

Result<> move_replica(ClusterMap& map, ShardId id, std::string_view from, std::string_view to, const IsUp& is_up) {
  if (!map.shards.contains(id)) return refused_change("there is no such shard");
  const MapNode* const source = map.find(from);
  const MapNode* const destination = map.find(to);
  if (source == nullptr || destination == nullptr) return unknown_node(source == nullptr ? from : to);
  ShardPlacement& shard = map.shards.at(id);
  if (!shard.at_target()) return refused_change("the shard is already moving; see CAPSTAN MOVES");
  if (shard.find(from) == nullptr) return refused_change(source->name + " has no replica of the shard");
  if (shard.find(to) != nullptr) return refused_change(destination->name + " already has a replica of the shard");
  if (destination->leaving) return refused_change(destination->name + " is leaving");
  if (!is_up(from) || !is_up(to)) return refused_change(std::string(is_up(to) ? from : to) + " is down");
  const Result<PlacementPolicy> policy = policy_of(map);
  if (!policy) return policy.error();
  const bool by_data_centre = !policy->replicas_per_data_centre.empty() || !policy->voter_data_centres.empty();
  if (by_data_centre && source->data_centre() != destination->data_centre())
    return refused_change("replicas or voters are set per data centre, so a replica must stay in its data centre");
  for (PlacedReplica& replica : shard.target) {
    if (replica.node == from) replica.node = to;
  }
  shard.pinned = true;
  return check_majority(id, shard.target, is_up);
}

Result<> rebalance(ClusterMap& map, const IsUp& is_up) {
  for (auto& [id, shard] : map.shards) shard.pinned = false;
  return update_targets_safely(map, is_up);
}

Result<> set_settings(ClusterMap& map, const std::map<std::string, std::string>& values, const IsUp& is_up) {
  constexpr size_t kMaxValueBytes = 64 << 10;
  // The nodes of the leader zone may have left. That is no reason to refuse a change of another setting.
  const Result<PlacementPolicy> before = policy_of(map);
  const bool keeps_empty_zone =
      before && !check_zones(staying_nodes(map), *before) && !values.contains(std::string(kLeaderZoneSetting));
  bool places = false;
  for (const auto& [name, value] : values) {
    if (value.size() > kMaxValueBytes) return Error{ErrorCode::kInvalid, "a value may have at most 64 KiB"};
    map.settings[name] = {value, map.epoch};
    places |= PlacementPolicy::has_setting(name);
  }
  if (!places) return {};
  Result<PlacementPolicy> policy = policy_of(map);
  if (!policy) return policy.error();
  if (keeps_empty_zone) policy->leader_zone.clear();
  if (Result<> known = check_zones(staying_nodes(map), *policy); !known) return known;
  return rebalance(map, is_up);
}

Result<> set_layout(ClusterMap& map, const ShardLayout& layout, const DiskOfNode& disk_of) {
  const bool ends_transfer = std::exchange(map.layout, layout).transfer && !layout.transfer;
  const size_t removed =
      std::erase_if(map.shards, [&](const auto& each) { return !layout.shards.contains(each.first); });
  if (removed != 0 || ends_transfer) return update_targets(map);
  if (!layout.transfer || !layout.shards.contains(layout.transfer->target)) return {};
  const SlotTransfer& transfer = *layout.transfer;
  if (!map.shards.contains(transfer.target)) return place_new_shard(map, transfer, disk_of);
  // Every node has created its replica by now, so one that is missing from now on was lost.
  ShardPlacement& target = map.shards.at(transfer.target);
  if (transfer.phase == TransferPhase::kDraining && target.phase == MovePhase::kNone) target.phase_epoch = map.epoch;
  return {};
}

Result<ForcedShards> force_new_cluster(ClusterMap& map, std::span<const std::string> survivors) {
  constexpr Epoch kEpochJump = 1'000'000;
  for (const std::string& name : survivors) {
    if (map.find(name) == nullptr) return unknown_node(name);
    map.find(name)->leaving = false;
  }
  map.epoch += kEpochJump;
  if (!map.layout.is_initial()) map.layout.revision += kEpochJump;
  const IsUp survives = [&](std::string_view node) { return std::count(survivors.begin(), survivors.end(), node) > 0; };
  ForcedShards forced;
  for (auto& [id, shard] : map.shards) {
    if (check_current_majority(id, shard, survives)) {
      keep_replicas(shard, map.epoch, survives);
      continue;
    }
    const auto has_data = [&placed = shard](const auto& node) { return placed.expects_data_on(node); };
    const auto holder = std::find_if(survivors.begin(), survivors.end(), has_data);
    const bool lost = holder == survivors.end();
    if (!lost) forced.without_majority.push_back(id);
    if (lost && has_needed_keys(map.layout, id)) forced.without_replica.push_back(id);
    shard.next = {{lost ? survivors.front() : *holder, true, lost ? map.epoch : shard.find(*holder)->created}};
    shard.replicas = shard.next;
    shard.phase = MovePhase::kForced;
    // The survivor may lack the acquisition. Only a transfer that has not begun to erase can repeat it.
    const std::optional<SlotTransfer>& transfer = map.layout.transfer;
    if (!transfer || transfer->phase != TransferPhase::kAcquired) map.layout.shards.at(id).acquired = 0;
    shard.phase_epoch = map.epoch;
  }
  std::erase_if(map.nodes, [&](const MapNode& node) { return !survives(node.name); });
  if (update_targets(map)) return forced;
  // The data centres that had the voters are gone.
  const Result<PlacementPolicy> policy = policy_of(map);
  if (!policy) return policy.error();
  std::erase_if(map.settings, [](const auto& setting) { return PlacementPolicy::has_setting(setting.first); });
  map.settings[std::string(kReplicasSetting)] = {std::to_string(policy->replicas), map.epoch};
  if (Result<> updated = update_targets(map); !updated) return updated.error();
  return forced;
}

}  // namespace capstan::cluster
