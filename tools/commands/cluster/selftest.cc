// capstan-admin self-test: writes a key of every shard through each node at each level, and reads it through the next.
#include <chrono>
#include <cmath>
#include <random>
#include <thread>

#include "base/slot.h"
#include "tools/commands/common/subcommand.h"

namespace capstan::tools {
namespace {

using SteadyClock = std::chrono::steady_clock;

struct TestedNode {
  std::string name;
  ConnectionOptions options;
};

// One new key for each shard, in the first of its slot ranges.
std::vector<std::string> test_keys(ServerConnection& server) {
  const std::string prefix = "capstan-self-test:" + std::to_string(std::random_device()()) + ":";
  std::vector<std::string> keys;
  uint64_t number = 0;
  for (const Json& shard : server.call_for_rows({"CAPSTAN", "SHARDS"})) {
    const std::string slots = shard.at("slots");
    const int first = std::stoi(slots);
    const int last = std::stoi(slots.substr(slots.find('-') + 1));
    std::string& key = keys.emplace_back();
    do {
      key = prefix + std::to_string(++number);
    } while (slot_of(key) < first || slot_of(key) > last);
  }
  return keys;
}

// Returns the slowest write in milliseconds. A STRONG write must be visible at once, a weak one within the timeout.
double check_level(const TestedNode& from, const TestedNode& to, const std::string& level) {
  ServerConnection writer(from.options);
  ServerConnection reader(to.options);
  const std::string ttl_s = std::to_string(60 + from.options.timeout_s);
  std::chrono::duration<double, std::micro> slowest{0};
  for (const std::string& key : test_keys(writer)) {
    const SteadyClock::time_point began = SteadyClock::now();
    writer.call({"CONSISTENCY", level, "SET", key, from.name, "EX", ttl_s});
    slowest = std::max<decltype(slowest)>(slowest, SteadyClock::now() - began);
    while (reader.call({"CONSISTENCY", level, "GET", key}) != from.name) {
      if (level == "STRONG" || SteadyClock::now() - began > std::chrono::seconds(to.options.timeout_s)) {
        throw std::runtime_error(to.name + " does not return the value of " + key);
      }
      std::this_thread::sleep_for(std::chrono::milliseconds(5));
    }
    writer.call({"CONSISTENCY", level, "DEL", key});
  }
  return std::round(slowest.count()) / 1000;
}

// Adds a failed check for each of the other nodes.
std::vector<TestedNode> reachable_nodes(const ConnectionOptions& entry, Json& checks) {
  const Json listed = ServerConnection(entry).call_for_rows({"CAPSTAN", "NODES"});
  if (listed.empty()) return {{"local", entry}};
  std::vector<TestedNode> nodes;
  for (const Json& row : listed) {
    const TestedNode node{row.at("name"), row.at("myself") == 1 ? entry : entry.at(row.at("address"))};
    try {
      ServerConnection(node.options).call({"PING"});
      nodes.push_back(node);
    } catch (const std::runtime_error& error) {
      checks.push_back({{"node", node.name}, {"result", error.what()}});
    }
  }
  return nodes;
}

Report self_test(const GlobalOptions& options) {
  Json checks = Json::array();
  const std::vector<TestedNode> nodes = reachable_nodes(options.server, checks);
  size_t failures = checks.size();
  ProgressBar bar(!options.json);
  for (size_t i = 0; i < nodes.size(); ++i) {
    bar.show(static_cast<double>(i) / static_cast<double>(nodes.size()), printable(nodes[i].name));
    const TestedNode& reader = nodes[(i + 1) % nodes.size()];
    for (const char* const level : {"STRONG", "EVENTUAL", "LOCAL"}) {
      Json check = {{"node", nodes[i].name}, {"reader", reader.name}, {"level", level}, {"result", "ok"}};
      try {
        check["write-ms"] = check_level(nodes[i], reader, level);
      } catch (const std::runtime_error& error) {
        check["result"] = error.what();
        ++failures;
      }
      checks.push_back(check);
    }
  }
  bar.show(1, "done");
  return {failures == 0,
          {{"checks", checks}},
          table(checks, {"node", "reader", "level", "write-ms", "result"}) + std::to_string(checks.size() - failures) +
              " of " + std::to_string(checks.size()) + " checks passed.\n"};
}

}  // namespace

Action define_self_test(CLI::App&) { return self_test; }

}  // namespace capstan::tools
