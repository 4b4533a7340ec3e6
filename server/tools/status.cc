// capstan-admin status: the cluster as one node sees it.
#include "server/tools/import/import_target.h"
#include "server/tools/move_watcher.h"

namespace capstan::tools {
namespace {

void add_round_trips(ServerConnection& server, Json& nodes) {
  constexpr std::string_view kField = "link=up,rtt_us=";
  std::map<std::string, std::string> gossip = server.info("gossip");
  for (Json& node : nodes) {
    const std::string& line = gossip["peer_" + node.at("name").get<std::string>()];
    const size_t at = line.find(kField);
    node["rtt-ms"] = at == std::string::npos ? Json() : Json(std::stod(line.substr(at + kField.size())) / 1000);
  }
}

// A cluster in an upgrade has no map, and a single node of an earlier release refuses the command.
Json current_moves(ServerConnection& server) {
  try {
    return server.call_for_rows({"CAPSTAN", "MOVES"});
  } catch (const ReplyError& error) {
    if (error.has_prefix("NOPERM")) throw;
    return Json::array();
  }
}

std::vector<std::string> find_problems(const Json& nodes, const Json& shards) {
  std::vector<std::string> problems;
  for (const Json& node : nodes) {
    if (node.at("health") == "failed") problems.push_back("node " + cell_text(node.at("name")) + " has failed");
  }
  for (const Json& shard : shards) {
    if (!shard.at("leader").is_null() || shard.at("leads") == 1) continue;
    problems.push_back("shard " + cell_text(shard.at("id")) + " has no leader");
  }
  return problems;
}

// Earlier releases lack the command, and a shard without a replica in reach is a problem of its own.
void add_unfinished_imports(ServerConnection& server, std::vector<std::string>& problems) try {
  for (const UnfinishedImport& found : unfinished_imports(server, "LOCAL"))
    problems.push_back(printable(found.describe()));
} catch (const ReplyError&) {
  return;
}

Report status(const GlobalOptions& options) {
  ServerConnection server(options.server);
  Json nodes = server.call_for_rows({"CAPSTAN", "NODES"});
  add_round_trips(server, nodes);
  const Json shards = server.call_for_rows({"CAPSTAN", "SHARDS"});
  const Json moves = current_moves(server);
  std::vector<std::string> problems = find_problems(nodes, shards);
  if (problems.empty()) add_unfinished_imports(server, problems);
  if (server.info("backup")["feed_loading"] == "1")
    problems.emplace_back("a restore or a standby's copy is incomplete");
  std::vector<std::string> move_columns{"shard", "phase", "from", "to", "keys-copied", "keys", "waiting-for"};
  if (!moves.empty() && is_transfer(moves.back())) move_columns.insert(move_columns.end(), {"kind", "into", "slots"});
  std::string text = table(nodes, {"name", "address", "zone", "health", "rtt-ms", "leads", "follows"}) +
                     table(with_readable_bytes(shards), {"id", "slots", "leader", "term", "replicas", "keys", "bytes",
                                                         "commands-per-second", "spanning-percent"}) +
                     table(moves, move_columns);
  for (const std::string& problem : problems) text += "Problem: " + problem + ".\n";
  if (problems.empty()) text += nodes.empty() ? "This is a single node.\n" : "The cluster is healthy.\n";
  return {problems.empty(), {{"nodes", nodes}, {"shards", shards}, {"moves", moves}, {"problems", problems}}, text};
}

}  // namespace

Action define_status(CLI::App&) { return status; }

}  // namespace capstan::tools
