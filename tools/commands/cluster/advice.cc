#include "tools/commands/cluster/advice.h"

#include <algorithm>
#include <map>

#include "tools/commands/cluster/health_report.h"

namespace capstan::tools {
namespace {

struct HighFigure {
  Json nodes = Json::array();
  int64_t sum = 0;  // of their means
};

// Takes the entries of CAPSTAN HISTORY, and finds the nodes whose mean of a field is at least `least`.
HighFigure find_high_figure(const Json& samples, const std::string& field, int64_t least) {
  std::map<std::string, int64_t> sums;
  std::map<std::string, int64_t> counts;
  for (const Json& sample : samples) {
    const std::string node = sample.at("node").get<std::string>();
    sums[node] += sample.value(field, int64_t{0});
    ++counts[node];
  }
  HighFigure found;
  for (const auto& [node, sum] : sums) {
    if (sum / counts[node] < least) continue;
    found.nodes.push_back(node);
    found.sum += sum / counts[node];
  }
  return found;
}

void add_leader_advice(const Json& samples, Json& entries) {
  constexpr int64_t kLeastPerSecond = 10;
  const auto [nodes, per_second] = find_high_figure(samples, "script-round-trips-per-second", kLeastPerSecond);
  if (nodes.empty()) return;
  entries.push_back({{"nodes", nodes},
                     {"message", "in the last minute, scripts waited for " + std::to_string(per_second) +
                                     " round trips per second to shards that other nodes lead"},
                     {"remedy",
                      "Give the keys of each script one {hash tag}. If that is not possible, let one node lead "
                      "all shards: CAPSTAN CONFIG SET leader-zone " +
                          cell_text(nodes[0]) + "."}});
}

void add_order_advice(const Json& samples, Json& entries) {
  constexpr int64_t kLeastMsPerSecond = 250;
  const auto [nodes, ms_per_second] = find_high_figure(samples, "order-wait-ms-per-second", kLeastMsPerSecond);
  if (nodes.empty()) return;
  entries.push_back({{"nodes", nodes},
                     {"message", "in the last minute, connections with EVENTUAL or LOCAL requests waited " +
                                     std::to_string(ms_per_second) + " ms per second in total to keep their order"},
                     {"remedy",
                      "Give each level a client of its own, with a login such as ACL SETUSER views on >secret ~* +@all "
                      "consistency=local. If they must share a connection, send CONSISTENCY ORDER KEY on it; "
                      "docs/reference/ordering.md#the-order-key says which order it gives up."}});
}

}  // namespace

Json fetch_advice(ServerConnection& server, bool is_cluster, const Json& shards) {
  Json entries = optional_survey(server, {"CAPSTAN", "HEALTH", "ADVICE"});
  if (!is_cluster) return entries;
  const Json samples = optional_survey(server, {"CAPSTAN", "HISTORY", "60"});
  add_order_advice(samples, entries);
  const auto has_other_leader = [&shards](const Json& shard) { return shard.at("leader") != shards[0].at("leader"); };
  if (std::ranges::any_of(shards, has_other_leader)) add_leader_advice(samples, entries);
  return entries;
}

std::string advice_text(const Json& entries) {
  std::string text;
  for (const Json& entry : entries) {
    text += "Advice (" + cell_text(entry.at("nodes")) + "): " + cell_text(entry.at("message")) + ".\n  " +
            cell_text(entry.at("remedy")) + "\n";
  }
  return text;
}

}  // namespace capstan::tools
