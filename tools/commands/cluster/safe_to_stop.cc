// capstan-admin safe-to-stop: waits until the other replicas of a node's shards are up to date.
//
// It asks every node directly, and only with commands that release 0.8 has, so that it works during a rolling upgrade.
#include <algorithm>
#include <iostream>
#include <thread>

#include "base/clock.h"
#include "base/number_text.h"
#include "base/text.h"
#include "tools/commands/common/subcommand.h"

namespace capstan::tools {
namespace {

struct StopArguments {
  std::string node;  // empty: the contacted one
  int wait_s = 600;
  bool majority_is_enough = false;
};

// Waiting does not help.
struct NeverSafe : std::runtime_error {
  using runtime_error::runtime_error;
};

Json row_where(const Json& rows, const char* field, const Json& value) {
  const auto found = std::find_if(rows.begin(), rows.end(), [&](const Json& row) { return row.at(field) == value; });
  return found == rows.end() ? Json() : *found;
}

// One node, as it sees itself.
struct NodeView {  // NOLINT(bugprone-exception-escape): Json's null constructor does not throw
  std::unique_ptr<ServerConnection> server;  // nullptr: unreachable
  Json shards;
  std::map<std::string, std::string> info;
  std::string flaw;  // why its replicas do not count; empty: they do
};

NodeView view_node(const ConnectionOptions& address, const Json& id) try {
  NodeView view{std::make_unique<ServerConnection>(address)};
  const Json self = row_where(view.server->call_for_rows({"CAPSTAN", "NODES"}), "myself", 1);
  if (self.is_null() || self.at("id") != id) throw ConnectionError("another server answers at " + address.address());
  view.shards = view.server->call_for_rows({"CAPSTAN", "SHARDS"});
  auto& info = view.info = view.server->info("default");
  const auto counts = [&info](const char* field) { return !info[field].empty() && info[field] != "0"; };
  if (counts("recovering_shards")) view.flaw = "is recovering weak writes";
  if (parse_integer(info["connected_clients"]) >= parse_integer(info["maxclients"]).value_or(INT64_MAX))
    view.flaw = "has reached maxclients";
  if (counts("lmdb_damaged_shards")) view.flaw = "has damaged data";
  for (const std::string problem : {"data-files-missing", "clients-paused"}) {
    if (info["health_critical"].find(problem) != std::string::npos) view.flaw = "has the problem " + problem;
  }
  for (const auto& [field, value] : info) {
    if (field.starts_with("journal") && value.contains("disk_full=1")) view.flaw = "has a full disk";
  }
  return view;
} catch (const ConnectionError& error) {
  return {.flaw = std::string("is unreachable: ") + error.what()};
} catch (const ReplyError& error) {
  if (!error.is(ErrorKind::kTooManyClients))
    throw ReplyError(std::string(error.what()) + " (at " + address.address() + ")", error.kind);
  return {.flaw = "has reached maxclients"};
}

// By directive: how many replicas it needs.
std::map<std::string, int64_t> configured_needs(ServerConnection& server, bool with_quorums) {
  const auto value_of = [&server](const std::string& name) { return server.config(name).value_or("0"); };
  std::map<std::string, int64_t> needs;
  if (server.info("replication").contains("min_slaves_good_slaves"))
    needs["min-replicas-to-write"] = std::stoll(value_of("min-replicas-to-write")) + 1;
  if (!with_quorums) return needs;
  for (const std::string name : {"eventual-read-quorum", "eventual-write-quorum"}) {
    const std::string quorum = value_of(name);
    needs[name] = same_word(quorum, "all") ? INT64_MAX : parse_integer(quorum).value_or(0);
  }
  return needs;
}

class StopCheck {
 public:
  StopCheck(ConnectionOptions entry, StopArguments arguments)
      : entry_(std::move(entry)), arguments_(std::move(arguments)) {}

  const std::string& node() const { return arguments_.node; }

  // Returns why the node must not stop now, or nothing.
  std::string obstacle() {
    ServerConnection server(entry_);
    view_nodes(server.call_for_rows({"CAPSTAN", "NODES"}));
    for (const auto& [name, view] : views_) {
      if (name != node() && !view.flaw.empty() && !arguments_.majority_is_enough) return name + ' ' + view.flaw;
    }
    if (!arguments_.majority_is_enough && !server.call({"CAPSTAN", "MOVES"}).empty())
      return "a move, split or merge is running";
    needs_ = configured_needs(server, !arguments_.majority_is_enough);
    for (const Json& shard : server.call_for_rows({"CAPSTAN", "SHARDS"})) {
      if (const std::string found = shard_obstacle(shard); !found.empty())
        return "shard " + cell_text(shard.at("id")) + ": " + found;
    }
    return link_obstacle();
  }

 private:
  // The nodes that remain must reach each other without this one. A node that does not reach it loses nothing.
  std::string link_obstacle() {
    const auto link = [this](const std::string& from, const std::string& to) {
      return views_[from].info["peer_" + to];
    };
    const auto is_down = [](const std::string& state) { return !state.contains("link=up"); };
    std::vector<std::string> neighbours;
    for (const auto& [name, view] : views_) {
      if (name != node() && !is_down(link(name, node()))) neighbours.push_back(name);
    }
    for (const std::string& from : neighbours) {
      for (const std::string& to : neighbours) {
        if (from != to && (is_down(link(from, to)) || link(from, to).ends_with(",relay=" + node())))
          return from + " does not reach " + to + " without " + node();
      }
    }
    return {};
  }

  void view_nodes(const Json& nodes) {
    if (nodes.empty()) throw NeverSafe("this is a single node, so nothing serves its clients while it is down");
    if (node().empty()) arguments_.node = row_where(nodes, "myself", 1).at("name");
    if (row_where(nodes, "name", node()).is_null()) throw NeverSafe("there is no node " + node());
    views_.clear();
    for (const Json& each : nodes)
      views_[each.at("name")] =
          view_node(each.at("myself") == 1 ? entry_ : entry_.at(each.at("address")), each.at("id"));
  }

  std::string shard_obstacle(const Json& shard) {
    ServerConnection* const leader = shard.at("leader").is_null() ? nullptr : views_[shard.at("leader")].server.get();
    const Json group = leader ? to_object(leader->call({"CAPSTAN", "SHARD", cell_text(shard.at("id"))})) : Json();
    if (group.is_null() || group.at("serves") != 1) return "there is no leader";
    Json replicas = group.at("replicas");
    for (Json& replica : replicas) replica = to_object(replica);
    if (row_where(replicas, "node", node()).is_null()) return {};
    int64_t voters = 0;
    int64_t good_voters = 0;
    int64_t good_replicas = 0;
    std::string found;
    for (const Json& replica : replicas) {
      voters += replica.at("voter").get<int64_t>();
      if (replica.at("node") == node()) continue;
      const std::string flaw = replica_flaw(group, replica);
      if (!flaw.empty()) found = cell_text(replica.at("node")) + ' ' + flaw;
      good_replicas += flaw.empty();
      good_voters += flaw.empty() && replica.at("voter") == 1;
    }
    const bool has_majority = 2 * good_voters > voters;
    const auto unmet = std::ranges::find_if(needs_, [&](const auto& need) { return need.second > good_replicas; });
    if (has_majority && unmet == needs_.end()) return arguments_.majority_is_enough ? "" : found;
    if (!found.empty()) return found;
    throw NeverSafe("without " + node() + ", shard " + cell_text(shard.at("id")) +
                    (has_majority ? " has too few replicas for " + unmet->first : " has no majority"));
  }

  // Under load a follower always lacks the latest entries, so it needs only those from before the first look.
  std::string replica_flaw(const Json& group, const Json& replica) {
    const NodeView& view = views_[replica.at("node")];
    if (!view.flaw.empty()) return view.flaw;
    const Json own = row_where(view.shards, "id", group.at("id"));
    if (own.is_null() || own.at("leader") != group.at("leader") || replica.at("active") != 1)
      return "is not in contact with the leader";
    const int64_t needed = first_commits_.emplace(group.at("id"), group.at("commit")).first->second;
    const bool lags = replica.at("rebuilding") == 1 || replica.at("match") < needed || own.at("catching-up") == 1;
    return lags ? "is catching up" : "";
  }

  const ConnectionOptions entry_;
  StopArguments arguments_;
  std::map<std::string, NodeView> views_;
  std::map<int64_t, int64_t> first_commits_;  // by shard
  std::map<std::string, int64_t> needs_;
};

// The contacted node may be starting, and shards may change between two commands.
std::string current_obstacle(StopCheck& check) try { return check.obstacle(); } catch (const ConnectionError& error) {
  return error.what();
} catch (const ReplyError& error) {
  if (!error.is_transient() && !error.is(ErrorKind::kNoSuchShard)) throw;
  return error.what();
}

Report safe_to_stop(const GlobalOptions& options, const StopArguments& arguments) {
  constexpr std::chrono::milliseconds kRetryInterval(200);
  const int64_t deadline_ms = monotonic_ms() + int64_t{arguments.wait_s} * 1000;
  StopCheck check(options.server, arguments);
  for (std::string shown;; std::this_thread::sleep_for(kRetryInterval)) {
    const std::string obstacle = current_obstacle(check);
    if (obstacle.empty())
      return {true, {{"node", check.node()}}, "It is safe to stop " + printable(check.node()) + ".\n"};
    if (monotonic_ms() >= deadline_ms) throw std::runtime_error("it is not safe to stop the node: " + obstacle);
    if (!options.json && std::exchange(shown, obstacle) != obstacle)
      std::cerr << "Waiting: " << printable(obstacle) << '\n';
  }
}

}  // namespace

Action define_safe_to_stop(CLI::App& command) {
  const auto arguments = std::make_shared<StopArguments>();
  command.add_option("node", arguments->node, "The node's name; by default the contacted one");
  command.add_option("--wait", arguments->wait_s, "Seconds to wait before failing")
      ->check(CLI::Range(1, 86'400))
      ->capture_default_str();
  command.add_flag("--majority", arguments->majority_is_enough,
                   "Accept other nodes that are down or behind, if each shard keeps a majority");
  return [arguments](const GlobalOptions& options) { return safe_to_stop(options, *arguments); };
}

}  // namespace capstan::tools
