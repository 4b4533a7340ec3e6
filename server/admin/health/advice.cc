#include "server/admin/health/advice.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include <map>
#include <set>

#include "server/admin/health/distances.h"
#include "server/client/client_host.h"
#include "server/config/directives.h"
#include "server/execution/executor.h"

namespace capstan::health {
namespace {

using NodesByText = std::map<std::string, std::set<std::string>>;

Row advice_entry(const std::set<std::string>& nodes, std::string_view message, std::string_view remedy) {
  return Row().set("nodes", Texts(nodes.begin(), nodes.end())).set("message", message).set("remedy", remedy);
}

// Rules are not shown, because they may be long, and name keys to a user without CONFIG GET.
Row differing_setting(const std::string& name, const NodesByText& by_value) {
  const Directive* const directive = find_directive(name);
  const bool has_rules = directive != nullptr && directive->has(kByPattern);
  std::set<std::string> all;
  Texts groups;
  for (const auto& [value, nodes] : by_value) {
    all.insert(nodes.begin(), nodes.end());
    groups.push_back((!has_rules       ? '"' + value + '"'
                      : groups.empty() ? "one list"
                                       : "another") +
                     " on " + absl::StrJoin(nodes, ", "));
  }
  return advice_entry(all, name + " differs between the nodes: " + absl::StrJoin(groups, "; "),
                      "Unless that is intended, run CAPSTAN CONFIG SET " + name + " with the right value.");
}

// There is one leader-zone for all shards, so this names the largest gain. A small one may be noise.
std::optional<Row> better_leader_zone(const Distances& distances, ClientHost& host) {
  const cluster::ClusterMap* const map = host.executor().shards().placement();
  if (map == nullptr) return std::nullopt;
  std::optional<Row> advice;
  int64_t least_gain_us = 5000;
  for (const auto& [id, shard] : map->shards) {
    const cluster::Node* const leader = host.slot_table().contains(id) ? map->find(host.leader_of(id)) : nullptr;
    if (leader == nullptr) continue;
    const int64_t now_us = distances.to_majority_us(leader->name, shard.replicas).value_or(0);
    for (const cluster::PlacedReplica& replica : shard.replicas) {
      const cluster::Node* const other = map->find(replica.node);
      if (!replica.voter || other == nullptr || other->zone.empty() || other->zone == leader->zone) continue;
      const int64_t there_us = distances.to_majority_us(other->name, shard.replicas).value_or(now_us);
      if (now_us - there_us <= std::max(least_gain_us, now_us / 10)) continue;
      least_gain_us = now_us - there_us;
      advice =
          advice_entry({leader->name},
                       absl::StrCat("the leader of shard ", id, " reaches a majority in ", now_us / 1000,
                                    " ms, and one in zone ", other->zone, " would in ", there_us / 1000, " ms"),
                       "Unless most STRONG requests come from the leader's zone, run CAPSTAN CONFIG SET leader-zone " +
                           other->zone + '.');
    }
  }
  return advice;
}

std::optional<Row> nodes_without_replicas(const cluster::ClusterMap* map) {
  if (map == nullptr || map->has_work()) return std::nullopt;
  std::set<std::string> empty;
  for (const cluster::MapNode& node : map->nodes) empty.insert(node.name);
  for (const auto& [id, shard] : map->shards) {
    for (const cluster::PlacedReplica& replica : shard.replicas) empty.erase(replica.node);
  }
  if (empty.empty()) return std::nullopt;
  return advice_entry(empty, "no replica is on " + absl::StrJoin(empty, ", "),
                      "For more capacity, add shards with capstan-admin reshard. To survive more failures, raise "
                      "replicas with CAPSTAN CONFIG SET. Otherwise fewer nodes are enough.");
}

}  // namespace

Rows advice_rows(ClientHost& host) {
  Rows rows = link_rows(*host.shared().node());
  if (const std::string mistake = host.shared().mistakes().misplaced_level(); !mistake.empty())
    rows.emplace_back().set("misplaced-level", mistake);
  for (const auto& use : host.shared().mistakes().weak_uses()) rows.emplace_back().set("weak-use", use.first);
  for (size_t number = 0; number < host.settings().values.size(); ++number) {
    if (const Directive& directive = all_directives()[number]; directive.is_shared())
      rows.emplace_back().set("setting", directive.name).set("value", host.settings().values[number]);
  }
  return rows;
}

Rows merge_advice(const Rows& reported, ClientHost& host) {
  NodesByText mistakes;
  NodesByText weak_uses;
  std::map<std::string, NodesByText> settings;
  for (const Row& row : reported) {
    if (!row.text("misplaced-level").empty()) mistakes[row.text("misplaced-level")].insert(row.text("node"));
    if (!row.text("weak-use").empty()) weak_uses[row.text("weak-use")].insert(row.text("node"));
    if (!row.text("setting").empty()) settings[row.text("setting")][row.text("value")].insert(row.text("node"));
  }
  Rows entries;
  for (const auto& [mistake, nodes] : mistakes) entries.push_back(advice_entry(nodes, mistake, kMisplacedLevelRemedy));
  for (const auto& [use, nodes] : weak_uses) entries.push_back(advice_entry(nodes, use, kWeakUseRemedy));
  for (const auto& [name, by_value] : settings) {
    if (by_value.size() > 1) entries.push_back(differing_setting(name, by_value));
  }
  if (std::optional<Row> entry = better_leader_zone(Distances(reported), host)) entries.push_back(std::move(*entry));
  if (auto entry = nodes_without_replicas(host.executor().shards().placement())) entries.push_back(std::move(*entry));
  return entries;
}

}  // namespace capstan::health
