#include "tools/commands/cluster/advice.h"

#include <map>

#include "tools/commands/cluster/health_report.h"

namespace capstan::tools {
namespace {

// Takes the entries of CAPSTAN HISTORY, and returns each node's mean.
std::map<std::string, int64_t> mean_order_waits(const Json& samples) {
  std::map<std::string, int64_t> waits;
  std::map<std::string, int64_t> counts;
  for (const Json& sample : samples) {
    const std::string node = sample.at("node").get<std::string>();
    waits[node] += sample.at("order-wait-ms-per-second").get<int64_t>();
    ++counts[node];
  }
  for (auto& [node, wait] : waits) wait /= counts[node];
  return waits;
}

void add_order_advice(const Json& samples, Json& entries) {
  constexpr int64_t kLeastMsPerSecond = 250;
  Json nodes = Json::array();
  int64_t ms_per_second = 0;
  for (const auto& [node, wait] : mean_order_waits(samples)) {
    if (wait < kLeastMsPerSecond) continue;
    nodes.push_back(node);
    ms_per_second += wait;
  }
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

Json fetch_advice(ServerConnection& server, bool is_cluster) {
  Json entries = optional_survey(server, {"CAPSTAN", "HEALTH", "ADVICE"});
  if (is_cluster) add_order_advice(optional_survey(server, {"CAPSTAN", "HISTORY", "60"}), entries);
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
