#include "cluster/map/replica_placement.h"

#include <algorithm>
#include <map>
#include <tuple>

#include "cluster/map/ring.h"

namespace capstan::cluster {
namespace {

bool is_in_zone(const Node& node, std::string_view zone) { return node.zone == zone || node.data_centre() == zone; }

bool may_vote(const Node& node, const PlacementPolicy& policy) {
  return policy.voter_data_centres.empty() || policy.voter_data_centres.contains(node.data_centre());
}

// Each ring with the number of replicas that it places.
std::vector<std::pair<Ring, uint32_t>> rings_of(const std::vector<Node>& nodes, const PlacementPolicy& policy) {
  std::vector<std::pair<Ring, uint32_t>> rings;
  if (policy.replicas_per_data_centre.empty()) rings.emplace_back(Ring(nodes), policy.replicas);
  for (const auto& share : policy.replicas_per_data_centre) {
    std::vector<Node> local = nodes;
    std::erase_if(local, [&](const Node& node) { return node.data_centre() != share.first; });
    if (!local.empty()) rings.emplace_back(Ring(local), share.second);
  }
  return rings;
}

}  // namespace

Result<std::map<ShardId, ReplicaSet>> place_replicas(const std::vector<Node>& nodes, const PlacementPolicy& policy,
                                                     const ShardLayout& layout) {
  if (nodes.empty()) return Error{ErrorCode::kInvalid, "the last node cannot leave: no majority would remain"};
  std::map<std::string, const Node*> by_name;
  for (const Node& node : nodes) by_name[node.name] = &node;
  std::map<std::string, size_t> leads;  // how many shards, by node
  const auto rank = [&](const PlacedReplica& replica) {
    const Node& node = *by_name[replica.node];
    const std::string_view zone = policy.leader_zone;
    const int closeness = zone.empty() ? 0 : is_in_zone(node, zone) + is_in_zone(node, zone.substr(0, zone.find('/')));
    return std::tuple(!replica.voter, -closeness, leads[replica.node]);
  };
  const auto rings = rings_of(nodes, policy);
  std::map<ShardId, ReplicaSet> placed;
  for (const auto& [shard, entry] : layout.shards) {
    ReplicaSet& replicas = placed[shard];
    for (const auto& [ring, count] : rings) {
      for (const std::string& name : ring.preference_list(layout.ring_place(shard), count))
        replicas.push_back({name, may_vote(*by_name[name], policy)});
    }
    const auto leader = std::min_element(replicas.begin(), replicas.end(),
                                         [&](const auto& a, const auto& b) { return rank(a) < rank(b); });
    if (leader == replicas.end() || !leader->voter)
      return Error{ErrorCode::kInvalid,
                   "shard " + std::to_string(shard) + " would have no voter; check replicas and voter-dcs"};
    ++leads[leader->node];
    std::rotate(replicas.begin(), leader, leader + 1);
  }
  return placed;
}

const Node* leading_node(const std::vector<Node>& nodes, const PlacementPolicy& policy) {
  const auto is_in_leader_zone = [&](const Node& node) { return is_in_zone(node, policy.leader_zone); };
  const auto named = std::ranges::find(nodes, policy.leader_zone, &Node::name);
  return named == nodes.end() || std::ranges::any_of(nodes, is_in_leader_zone) ? nullptr : &*named;
}

Result<> check_zones(const std::vector<Node>& nodes, const PlacementPolicy& policy) {
  auto data_centres = policy.voter_data_centres;
  for (const auto& share : policy.replicas_per_data_centre) data_centres.insert(share.first);
  for (const std::string& name : data_centres) {
    if (std::none_of(nodes.begin(), nodes.end(), [&](const Node& node) { return is_in_zone(node, name); }))
      return Error{ErrorCode::kInvalid, "no node is in data centre " + name};
  }
  const Node* const leading = leading_node(nodes, policy);
  const auto may_lead = [&](const Node& node) {
    const auto& shares = policy.replicas_per_data_centre;
    const bool is_named = &node == leading && (shares.empty() || shares.contains(std::string(node.data_centre())));
    return (is_named || is_in_zone(node, policy.leader_zone)) && may_vote(node, policy);
  };
  if (policy.leader_zone.empty() || std::any_of(nodes.begin(), nodes.end(), may_lead)) return {};
  return Error{ErrorCode::kInvalid, "leader-zone " + policy.leader_zone + " is neither a voter nor the zone of one"};
}

std::vector<unsigned> nearest_first(const Nodes& nodes, const std::vector<std::string>& names) {
  std::vector<unsigned> found;
  for (const std::string& name : names) {
    if (const Node* const node = nodes.find(name)) found.push_back(static_cast<unsigned>(node - nodes.all.data()));
  }
  const Node& self = nodes.self();
  std::ranges::stable_sort(found, {}, [&](unsigned node) {
    return std::pair(nodes.all[node].data_centre() != self.data_centre(), nodes.all[node].zone != self.zone);
  });
  return found;
}

std::optional<unsigned> nearest_replica(const std::vector<unsigned>& replicas,
                                        absl::FunctionRef<Reach(unsigned node)> reach) {
  for (const Reach wanted : {Reach::kAnswering, Reach::kSuspect, Reach::kSilent}) {
    if (const auto found = std::ranges::find(replicas, wanted, reach); found != replicas.end()) return *found;
  }
  return std::nullopt;
}

}  // namespace capstan::cluster
