#include "cluster/map/even_placement.h"

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <numeric>
#include <tuple>

#include "cluster/map/replica_placement.h"

namespace capstan::cluster {
namespace {

// Nodes are numbered by their position among those that stay.
using NodeList = std::vector<size_t>;

bool lists_node(const NodeList& nodes, size_t node) { return std::ranges::contains(nodes, node); }

// Passes one unit of load from a node to another. With `apply` false, it only tells whether that is possible.
using PassLoad = absl::FunctionRef<bool(size_t from, size_t to, bool apply)>;

// Looks for the shortest chain of nodes from one to another that has at least two units less, and passes a unit along
// it. Returns false if there is none. A node that a more loaded one has reached in vain is not searched again.
bool shift_load(const std::vector<size_t>& load, PassLoad pass) {
  constexpr size_t kUnreached = SIZE_MAX;
  NodeList ascending(load.size());
  std::iota(ascending.begin(), ascending.end(), 0);
  std::ranges::stable_sort(ascending, {}, [&load](size_t node) { return load[node]; });
  NodeList reached_from(load.size(), kUnreached);
  for (auto start = ascending.rbegin(); load[*start] >= load[ascending[0]] + 2; ++start) {
    if (reached_from[*start] != kUnreached) continue;
    reached_from[*start] = *start;
    NodeList queue{*start};
    for (size_t next = 0; next < queue.size(); ++next) {
      for (size_t to : ascending) {
        if (reached_from[to] != kUnreached || !pass(queue[next], to, false)) continue;
        reached_from[to] = queue[next];
        queue.push_back(to);
        if (load[to] + 2 > load[*start]) continue;
        while (to != *start && pass(reached_from[to], to, true)) to = reached_from[to];
        return to == *start;
      }
    }
  }
  return false;
}

class Spreader {
 public:
  Spreader(ClusterMap& map, const PlacementPolicy& policy);

  Result<> run(Spreading spreading);

 private:
  struct Member {
    const Node* node;
    bool votes;
    int closeness;  // to the leader zone
    size_t group;   // its data centre if replicas are set per data centre, else 0
    size_t data_centre;
    size_t rack;
  };
  struct Placed {
    ShardId id;
    ShardPlacement* shard;
    bool counts;            // towards its nodes' shares
    NodeList nodes = {};    // the leader is the first
    NodeList holders = {};  // have a replica, or are copying one
    bool is_free() const { return counts && !shard->pinned; }
  };

  void add_member(const Node& node, const PlacementPolicy& policy);
  NodeList numbers_of(const std::vector<std::string>& names) const;
  std::tuple<bool, size_t, size_t, bool> crowding(const Placed& placed, size_t node, size_t without) const;
  void add_replica(Placed& placed, size_t node);
  void remove_replica(Placed& placed, size_t node);
  std::optional<size_t> best_addition(const Placed& placed, size_t group, size_t without) const;
  void fit_to_policy(Placed& placed, size_t group);
  bool pass_replica(size_t from, size_t to, bool apply, bool copies);
  std::pair<bool, int> fitness_to_lead(size_t node) const { return {members_[node].votes, members_[node].closeness}; }
  void spread_leaders();

  std::vector<Member> members_;
  size_t leading_ = SIZE_MAX;  // the node that the policy names as the leader of all shards
  std::map<std::string_view, size_t> numbers_;
  std::vector<size_t> wanted_;  // replicas of each shard, by group
  std::vector<Placed> shards_;
  // By node, of the shards that count.
  std::vector<size_t> replicas_;
  std::vector<std::vector<Placed*>> held_;
};

Spreader::Spreader(ClusterMap& map, const PlacementPolicy& policy) {
  std::vector<Node> staying;
  for (const MapNode& node : map.nodes) {
    if (node.leaving) continue;
    add_member(node, policy);
    staying.push_back(node);
  }
  if (const Node* const leading = leading_node(staying, policy)) {
    leading_ = numbers_.at(leading->name);
    members_[leading_].closeness = 1;
  }
  replicas_.resize(members_.size());
  held_.resize(members_.size());
  const size_t wanted = std::accumulate(wanted_.begin(), wanted_.end(), size_t{0});
  const std::optional<SlotTransfer>& transfer = map.layout.transfer;
  shards_.reserve(map.shards.size());
  for (auto& [id, shard] : map.shards) {
    const bool counts = map.layout.shards.at(id).slots.size() != 0 || (transfer && transfer->target == id);
    Placed& placed = shards_.emplace_back(Placed{id, &shard, counts});
    placed.holders = numbers_of(shard.participants());
    for (const size_t node : numbers_of(nodes_of(shard.target))) add_replica(placed, node);
    shard.pinned = shard.pinned && shard.target.size() == wanted && placed.nodes.size() == wanted;
  }
}

// A data centre or rack is known by the number of its first node, and so is a group.
void Spreader::add_member(const Node& node, const PlacementPolicy& policy) {
  const size_t number = members_.size();
  const auto is_in = [&node](std::string_view zone) { return node.zone == zone || node.data_centre() == zone; };
  const std::string_view zone = policy.leader_zone;
  Member member{&node,
                policy.voter_data_centres.empty() || policy.voter_data_centres.contains(node.data_centre()),
                zone.empty() ? 0 : is_in(zone) + is_in(zone.substr(0, zone.find('/'))),
                0,
                number,
                number};
  for (const Member& other : members_) {
    if (other.node->data_centre() == node.data_centre()) member.data_centre = other.data_centre;
    if (other.node->zone == node.zone) member.rack = other.rack;
  }
  size_t most = policy.replicas;
  if (const auto& shares = policy.replicas_per_data_centre; !shares.empty()) {
    const auto share = shares.find(std::string(node.data_centre()));
    most = share != shares.end() ? share->second : 0;
    member.group = member.data_centre;
  }
  wanted_.resize(std::max(wanted_.size(), member.group + 1));
  wanted_[member.group] = std::min(wanted_[member.group] + 1, most);
  numbers_[node.name] = number;
  members_.push_back(member);
}

NodeList Spreader::numbers_of(const std::vector<std::string>& names) const {
  NodeList nodes;
  for (const std::string& name : names) {
    if (const auto found = numbers_.find(name); found != numbers_.end()) nodes.push_back(found->second);
  }
  return nodes;
}

// How badly the node suits the shard's replicas other than `without`: whether the shard can do without it, how many are
// in its data centre and in its rack, and whether there would be no voter.
std::tuple<bool, size_t, size_t, bool> Spreader::crowding(const Placed& placed, size_t node, size_t without) const {
  const Member& member = members_[node];
  std::tuple<bool, size_t, size_t, bool> found{node != leading_, 0, 0, !member.votes};
  auto& [is_optional, in_data_centre, in_rack, lacks_voter] = found;
  for (const size_t other : placed.nodes) {
    if (other == without) continue;
    in_data_centre += members_[other].data_centre == member.data_centre;
    in_rack += members_[other].rack == member.rack;
    lacks_voter = lacks_voter && !members_[other].votes;
  }
  return found;
}

void Spreader::add_replica(Placed& placed, size_t node) {
  placed.nodes.push_back(node);
  if (!placed.counts) return;
  ++replicas_[node];
  held_[node].push_back(&placed);
}

void Spreader::remove_replica(Placed& placed, size_t node) {
  std::erase(placed.nodes, node);
  if (!placed.counts) return;
  --replicas_[node];
  std::erase(held_[node], &placed);
}

// ---- replicas

std::optional<size_t> Spreader::best_addition(const Placed& placed, size_t group, size_t without) const {
  const auto rank = [&](size_t node) {
    return std::tuple(crowding(placed, node, without), !lists_node(placed.holders, node), replicas_[node]);
  };
  std::optional<size_t> best;
  for (size_t node = 0; node < members_.size(); ++node) {
    if (members_[node].group != group || lists_node(placed.nodes, node)) continue;
    if (!best || rank(node) < rank(*best)) best = node;
  }
  return best;
}

void Spreader::fit_to_policy(Placed& placed, size_t group) {
  const auto in_group = [&] {
    NodeList nodes = placed.nodes;
    std::erase_if(nodes, [&](size_t node) { return members_[node].group != group; });
    return nodes;
  };
  const auto rank = [&](size_t node) {
    return std::tuple(crowding(placed, node, node), !lists_node(placed.holders, node), replicas_[node]);
  };
  while (in_group().size() > wanted_[group]) remove_replica(placed, std::ranges::max(in_group(), {}, rank));
  while (in_group().size() < wanted_[group]) add_replica(placed, best_addition(placed, group, SIZE_MAX).value());
  for (bool improved = true; std::exchange(improved, false);) {
    NodeList nodes = in_group();
    std::ranges::stable_sort(nodes, std::greater(), rank);
    for (const size_t node : nodes) {
      const std::optional<size_t> other = best_addition(placed, group, node);
      if (!other || crowding(placed, *other, node) >= crowding(placed, node, node)) continue;
      remove_replica(placed, node);
      add_replica(placed, *other);
      improved = true;
    }
  }
}

// It prefers a replica that does not exist yet, or whose new node still has one. Without `copies` it takes no other.
bool Spreader::pass_replica(size_t from, size_t to, bool apply, bool copies) {
  if (members_[from].group != members_[to].group) return false;
  Placed* chosen = nullptr;
  for (Placed* const placed : held_[from]) {
    const bool adds_copy = lists_node(placed->holders, from) && !lists_node(placed->holders, to);
    if ((adds_copy && (!copies || chosen != nullptr)) || !placed->is_free() || lists_node(placed->nodes, to)) continue;
    if (crowding(*placed, to, from) != crowding(*placed, from, from)) continue;
    chosen = placed;
    if (!adds_copy || !apply) break;
  }
  if (chosen == nullptr || !apply) return chosen != nullptr;
  remove_replica(*chosen, from);
  add_replica(*chosen, to);
  return true;
}

// ---- leaders

void Spreader::spread_leaders() {
  std::vector<size_t> leads(members_.size());
  for (Placed& placed : shards_) {
    if (placed.nodes.empty()) continue;
    const auto fittest = std::ranges::max_element(placed.nodes, {}, [&](size_t node) { return fitness_to_lead(node); });
    if (!placed.shard->pinned) std::iter_swap(placed.nodes.begin(), fittest);
    leads[placed.nodes[0]] += placed.counts;
  }
  const auto pass_leadership = [&](size_t from, size_t to, bool apply) {
    if (fitness_to_lead(from) != fitness_to_lead(to)) return false;
    const auto found = std::ranges::find_if(held_[from], [&](const Placed* placed) {
      return placed->is_free() && placed->nodes[0] == from && lists_node(placed->nodes, to);
    });
    if (found == held_[from].end() || !apply) return found != held_[from].end();
    std::iter_swap((*found)->nodes.begin(), std::ranges::find((*found)->nodes, to));
    --leads[from];
    ++leads[to];
    return true;
  };
  while (shift_load(leads, pass_leadership)) {
  }
}

Result<> Spreader::run(Spreading spreading) {
  if (members_.empty()) return Error{ErrorCode::kInvalid, "the last node cannot leave: no majority would remain"};
  for (Placed& placed : shards_) {
    for (size_t group = 0; group < wanted_.size() && !placed.shard->pinned; ++group) {
      if (members_[group].group == group) fit_to_policy(placed, group);
    }
  }
  for (const bool copies : {false, spreading == Spreading::kEven}) {
    const auto pass = [&](size_t from, size_t to, bool apply) { return pass_replica(from, to, apply, copies); };
    while (shift_load(replicas_, pass)) {
    }
  }
  spread_leaders();
  for (const Placed& placed : shards_) {
    if (placed.shard->pinned) continue;
    if (placed.nodes.empty() || !members_[placed.nodes[0]].votes)
      return Error{ErrorCode::kInvalid,
                   "shard " + std::to_string(placed.id) + " would have no voter; check replicas and voter-dcs"};
    ReplicaSet& target = placed.shard->target;
    target.clear();
    for (const size_t node : placed.nodes) target.push_back({members_[node].node->name, members_[node].votes});
  }
  return {};
}

}  // namespace

Result<> spread_replicas(ClusterMap& map, const PlacementPolicy& policy, Spreading spreading) {
  return Spreader(map, policy).run(spreading);
}

}  // namespace capstan::cluster
