#include "simulation/membership_workload.h"

#include <algorithm>

namespace capstan {
namespace {

// +: joins. -: leaves. ?: a random replica moves to a random node.
constexpr std::string_view kMembershipScript[] = {"+n2", "+n3", "+n4", "?",   "?",  "+n5",
                                                  "?",   "-n1", "-n2", "+n6", "-n3"};

// The position in the script is a cluster-wide setting, so each step commits once, whatever becomes of its reply.
size_t steps_done(const cluster::ClusterMap& map) {
  return map.settings.contains("steps") ? std::stoul(map.settings.at("steps").value) : 0;
}

}  // namespace

bool MembershipWorkload::done() const {
  if (!cluster_.options().elastic) return true;
  const cluster::ClusterMap& map = *cluster_.map();
  const auto must_stop = [&map](const SimulatedNode& node) { return node.map && map.find(node.name) == nullptr; };
  return steps_done(map) == std::size(kMembershipScript) && !map.has_work() &&
         std::none_of(cluster_.nodes().begin(), cluster_.nodes().end(), must_stop);
}

void MembershipWorkload::step() {
  if (!cluster_.options().elastic) return;
  cluster_.follow_membership();
  const SimulatedNode& node = cluster_.nodes()[random_.below(kNodes)];
  if (!node.process || !random_.chance(cluster_.map()->has_work() ? 0.0003 : 0.005)) return;
  cluster_.interrupt(node).map_agent().change(std::bind_front(&MembershipWorkload::make_change, this), 100,
                                              [](const Result<>&) {});
}

Result<> MembershipWorkload::make_change(cluster::ClusterMap& map, const cluster::IsUp& is_up) {
  const size_t position = steps_done(map);
  if (position == std::size(kMembershipScript)) return Error{ErrorCode::kInvalid, "the script has ended"};
  CHECK(set_settings(map, {{"steps", std::to_string(position + 1)}}, is_up).ok());
  const char kind = kMembershipScript[position][0];
  const std::string name(kMembershipScript[position].substr(1));
  if (kind == '+') return add_node(map, cluster_.nodes()[simulated_index(name)].address());
  if (kind == '-') return drain_node(map, name, is_up);
  const ShardId shard = cluster_.any_shard(random_);
  const cluster::ReplicaSet& replicas = map.shards.at(shard).replicas;
  const std::string from = replicas[random_.below(replicas.size())].node;
  std::vector<cluster::MapNode> free = map.nodes;
  std::erase_if(free, [&](const auto& node) { return replica_on(replicas, node.name) != nullptr; });
  return move_replica(map, shard, from, free[random_.below(free.size())].name, is_up);
}

}  // namespace capstan
