#include "server/admin/served_levels.h"

#include <algorithm>
#include <map>

namespace capstan {
namespace {

struct ReplicaCount {
  uint32_t all = 0;
  uint32_t reached = 0;
};

// Hints do not count, because reads do not see them.
bool reaches_quorum(const Topology& topology, const ShardStatus& shard, const Quorum& quorum) {
  const auto site_of = [&](const Topology::Member& member) {
    return quorum.per_data_centre() ? member.node->data_centre() : std::string_view();
  };
  std::map<std::string_view, ReplicaCount> sites;
  for (const Topology::Holder& holder : topology.holders(shard)) {
    ReplicaCount& count = sites[site_of(*holder.member)];
    ++count.all;
    if (!holder.member->failing && !holder.rebuilding) ++count.reached;
  }
  const auto is_met = [&quorum](const auto& site) { return site.second.reached >= quorum.needed(site.second.all); };
  const auto own = sites.find(site_of(topology.self()));
  if (quorum.kind == Quorum::Kind::kLocalQuorum && own != sites.end()) return is_met(*own);
  return !sites.empty() && std::ranges::all_of(sites, is_met);
}

}  // namespace

bool serves_weak_level(const BasicConsistency& level, const Topology& topology, const Settings& settings) {
  if (level.level == Level::kStrong) return false;
  const auto or_default = [&level](const Quorum& given, const Quorum& of_eventual) {
    return given.is_set() ? given : level.level == Level::kEventual ? of_eventual : Quorum{Quorum::Kind::kNumber, 1};
  };
  const Quorum read = or_default(level.read, settings.eventual_read_quorum);
  const Quorum write = or_default(level.write, settings.eventual_write_quorum);
  const Quorum good{Quorum::Kind::kNumber, 1 + (settings.min_replicas.enabled() ? settings.min_replicas.replicas : 0)};
  return std::ranges::all_of(topology.shards(), [&](const ShardStatus& shard) {
    return reaches_quorum(topology, shard, read) && reaches_quorum(topology, shard, write) &&
           reaches_quorum(topology, shard, good);
  });
}

}  // namespace capstan
