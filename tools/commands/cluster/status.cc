// capstan-admin status: the cluster as one node sees it, and the problems of all nodes.
#include <thread>

#include "base/clock.h"
#include "tools/commands/cluster/advice.h"
#include "tools/commands/cluster/health_report.h"
#include "tools/commands/cluster/move_watcher.h"

namespace capstan::tools {
namespace {

struct StatusArguments {
  bool is_strict = false;
  bool must_be_safe = false;
  int wait_s = 0;
};

void add_round_trips(ServerConnection& server, Json& nodes) {
  constexpr std::string_view kField = "link=up,rtt_us=";
  std::map<std::string, std::string> gossip = server.info("gossip");
  for (Json& node : nodes) {
    const std::string& line = gossip["peer_" + node.at("name").get<std::string>()];
    const size_t at = line.find(kField);
    node["rtt-ms"] = at == std::string::npos ? Json() : Json(std::stod(line.substr(at + kField.size())) / 1000);
  }
}

// The command fails until the cluster has a map.
Json current_moves(ServerConnection& server) {
  try {
    return server.call_for_rows({"CAPSTAN", "MOVES"});
  } catch (const ReplyError& error) {
    if (error.is_denial()) throw;
    return Json::array();
  }
}

// The voters are null without a cluster map, or without the permission to read it.
void add_voters(ServerConnection& server, Json& shards) try {
  const Json map = to_object(server.call({"CAPSTAN", "MAP"}));
  std::map<int, Json> voters;
  for (const Json& row : map.at("shards")) {
    const Json placement = to_object(row);
    voters[placement.at("shard").get<int>()] = placement.at("voters");
  }
  for (Json& shard : shards) shard["voters"] = voters[shard.at("id").get<int>()];
} catch (const ReplyError&) {
  for (Json& shard : shards) shard["voters"] = nullptr;
}

Json replication_rows(const Json& activity) {
  Json rows = Json::array();
  for (const Json& entry : activity) {
    const std::string text = entry.at("description").get<std::string>();
    if (text.starts_with("catching up: ") || text.starts_with("state transfer: "))
      rows.push_back({{"node", entry.at("node")}, {"shard", entry.at("shard")}, {"progress", text}});
  }
  return rows;
}

Json current_exports(const Json& activity) {
  Json exports = Json::array();
  for (const Json& entry : activity) {
    if (entry.at("kind") != "export") continue;
    const std::string text = entry.at("description").get<std::string>();
    exports.push_back(
        {{"export-to", text.substr(text.rfind(' ') + 1)}, {"lag-seconds", entry.at("age-ms").get<double>() / 1000}});
  }
  return exports;
}

Json zone_round_trips(ServerConnection& server) {
  Json rows = Json::array();
  for (const Json& entry : optional_survey(server, {"CAPSTAN", "HEALTH", "ZONES"}))
    rows.push_back({{"from-zone", entry.at("from")},
                    {"to-zone", entry.at("to")},
                    {"rtt-ms", entry.at("round-trip-us").get<double>() / 1000}});
  return rows;
}

// Without the permission for CAPSTAN HEALTH, only the contacted node's view is known.
Json basic_health(ServerConnection& server, const Json& nodes, const Json& shards) {
  Json entries = Json::array();
  const auto add = [&entries](const std::string& severity, const std::string& message) {
    entries.push_back({{"severity", severity}, {"message", message}});
  };
  for (const Json& node : nodes) {
    if (node.at("health") == "failed") add("critical", "node " + cell_text(node.at("name")) + " has failed");
  }
  for (const Json& shard : shards) {
    if (shard.at("leader").is_null() && shard.at("leads") != 1)
      add("critical", "shard " + cell_text(shard.at("id")) + " has no leader");
  }
  std::map<std::string, std::string> info = server.info("default");
  if (info["feed_loading"] == "1") add("critical", "a restore or a standby's copy is incomplete");
  for (const std::string severity : {"critical", "warning"}) {
    const std::string& names = info["health_" + severity];
    if (!names.empty())
      add(severity, "the node reports " + names + "; the details need the permission +capstan|health");
  }
  return {{"entries", entries}, {"missing", Json::array()}};
}

// The user may lack the permission.
Json fetch_setup(ServerConnection& server) try {
  return call_survey(server, {"CAPSTAN", "HEALTH", "SETUP"});
} catch (const ReplyError&) {
  return {{"entries", Json::array()}, {"versions", Json::array()}};
}

void add_versions(const Json& setup, const std::string& own, Json& nodes) {
  Json versions = to_object(setup.at("versions"));
  for (Json& node : nodes)
    node["version"] = node.at("myself") == 1 ? Json(own) : versions[node.at("name").get<std::string>()];
}

void add_setup(const Json& setup, bool must_be_safe, Report& report) {
  report.fields["unsafe"] = setup.at("entries");
  for (const Json& entry : setup.at("entries")) {
    const std::string nodes = report.fields.at("nodes").empty() ? "" : " (" + cell_text(entry.at("nodes")) + ")";
    report.text += "Unsafe for production" + nodes + ": " + cell_text(entry.at("message")) + ".\n  " +
                   cell_text(entry.at("remedy")) + "\n";
  }
  if (!must_be_safe) return;
  const bool is_complete = setup.contains("missing") && setup.at("missing").empty();
  if (!is_complete) report.text += "Not all nodes have reported their set-up.\n";
  report.ok &= is_complete && setup.at("entries").empty();
}

std::string status_tables(const Json& nodes, const Json& shards, const Json& moves, const Json& exports) {
  std::vector<std::string> move_columns{"shard", "phase", "from", "to", "keys-copied", "keys", "waiting-for"};
  if (!moves.empty() && is_transfer(moves.back())) move_columns.insert(move_columns.end(), {"kind", "into", "slots"});
  return table(nodes, {"name", "address", "zone", "health", "rtt-ms", "leads", "follows", "version"}) +
         table(with_readable_bytes(shards), {"id", "slots", "leader", "term", "replicas", "voters", "keys", "bytes",
                                             "commands-per-second", "spanning-percent"}) +
         table(moves, move_columns) + table(exports, {"export-to", "lag-seconds"});
}

// Leaves the report on `setup` to the caller.
Report status(const GlobalOptions& options, bool is_strict, Json& setup) {
  ServerConnection server(options.server);
  Json nodes = server.call_for_rows({"CAPSTAN", "NODES"});
  add_round_trips(server, nodes);
  Json shards = server.call_for_rows({"CAPSTAN", "SHARDS"});
  add_voters(server, shards);
  const Json moves = current_moves(server);
  const Json activity = optional_survey(server, {"CAPSTAN", "ACTIVITY"});
  const Json exports = current_exports(activity);
  const Json replication = replication_rows(activity);
  std::optional<Json> health = fetch_health(server);
  setup = fetch_setup(server);
  const std::string version = server.info("server")["capstan_version"];
  add_versions(setup, version, nodes);
  const bool is_basic = !health;
  if (is_basic) health = basic_health(server, nodes, shards);
  const Json& entries = health->at("entries");
  std::vector<std::string> problems;
  bool ok = true;
  for (const Json& entry : entries) {
    problems.push_back(cell_text(entry.at("message")));
    ok &= !is_strict && entry.at("severity") != "critical";
  }
  std::string text = status_tables(nodes, shards, moves, exports) + table(replication, {"node", "shard", "progress"});
  const auto has_zone = [](const Json& node) { return node.at("zone").is_string() && node.at("zone") != ""; };
  const Json zones = std::ranges::any_of(nodes, has_zone) ? zone_round_trips(server) : Json::array();
  text += table(zones, {"from-zone", "to-zone", "rtt-ms"});
  if (nodes.empty()) text += "Version: " + printable(version) + "\n";
  const bool is_upgrade_held = server.info("cluster")["cluster_upgrade_held"] == "1";
  if (is_upgrade_held) {
    text +=
        "The upgrade is held: the nodes can still return to the previous release, and some new features are off.\n"
        "  When all nodes run the new release, make it final with: capstan-admin call CAPSTAN FINISHUPGRADE\n";
  }
  text += missing_nodes_text(*health) + problems_text(entries);
  const bool has_all_reports = health->at("missing").empty();
  if (problems.empty() && nodes.empty()) {
    text += "This is a single node.\nIt is healthy.\n";
  } else if (problems.empty()) {
    text += has_all_reports ? "The cluster is healthy.\n" : "The contacted node knows of no problem.\n";
    if (is_basic) text += "That is only the contacted node's view: the user may not run CAPSTAN HEALTH.\n";
    ok = !is_strict || (has_all_reports && !is_basic);
  }
  // A silent node would delay one more survey, and may itself be the reason why connections wait.
  const Json advice = !is_basic && has_all_reports ? fetch_advice(server, !nodes.empty(), shards) : Json::array();
  text += advice_text(advice);
  return {ok,
          {{"nodes", nodes},
           {"shards", shards},
           {"moves", moves},
           {"zones", zones},
           {"exports", exports},
           {"replication", replication},
           {"problems", problems},
           {"health", entries},
           {"advice", advice},
           {"upgrade-held", is_upgrade_held},
           {"version", version}},
          text};
}

// After --force-new-cluster, a shard serves from one replica until the others have copied it.
void require_copies(const GlobalOptions& options, Report& report) {
  ServerConnection server(options.server);
  for (const Json& move : current_moves(server)) {
    if (is_transfer(move) || move.at("from").size() != 1 || move.at("to").size() == 1) continue;
    report.ok = false;
    report.fields["problems"].push_back("shard " + cell_text(move.at("shard")) + " has only one copy so far");
    report.text += "But " + cell_text(report.fields["problems"].back()) + ".\n";
  }
}

// Does not wait for an unsafe set-up, which never ends by itself.
Report await_status(const GlobalOptions& options, const StatusArguments& arguments) {
  const int64_t deadline_ms = monotonic_ms() + int64_t{arguments.wait_s} * 1000;
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(250))) {
    try {
      Json setup;
      Report report = status(options, arguments.is_strict || arguments.must_be_safe, setup);
      if (report.ok && arguments.wait_s > 0) require_copies(options, report);
      if (!report.ok && monotonic_ms() < deadline_ms) continue;
      add_setup(setup, arguments.must_be_safe, report);
      return report;
    } catch (const ConnectionError&) {
      if (monotonic_ms() >= deadline_ms) throw;
    }
  }
}

}  // namespace

Action define_status(CLI::App& command) {
  const auto arguments = std::make_shared<StatusArguments>();
  command.add_flag("--strict", arguments->is_strict, "Fail on warnings too");
  command.add_flag("--production", arguments->must_be_safe, "Fail on warnings, and on unsafe set-ups");
  command
      .add_option("--wait", arguments->wait_s, "Seconds to wait for problems to end, and for copies of a sole replica")
      ->check(CLI::Range(0, 86'400));
  return [arguments](const GlobalOptions& options) { return await_status(options, *arguments); };
}

}  // namespace capstan::tools
