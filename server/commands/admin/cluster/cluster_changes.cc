#include "server/commands/admin/cluster/cluster_changes.h"

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "base/text_file.h"
#include "cluster/map/placement_policy.h"
#include "resp/glob.h"
#include "server/client/session.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/admin/cluster/resharding.h"
#include "server/commands/data/common/arguments.h"
#include "server/config/config.h"
#include "server/node/layout_keeper.h"
#include "server/node/membership/membership.h"
#include "server/node/node.h"
#include "server/node/user_store.h"

namespace capstan {
namespace {

using cluster::ClusterMap;
using cluster::IsUp;

// Runs `action` on worker 0.
Outcome with_map_agent(Call& call, std::function<void(MapAgent&, const SendReply&)> action) {
  if (call.node->peers() == nullptr)
    return reply_error(call, "ERR this server is a single node and has no cluster map");
  return on_first_worker(call, [run = std::move(action)](Node& node, const SendReply& send) {
    run(node.peers()->membership().agent(), send);
  });
}

Outcome change_map(Call& call, const MapAgent::Edit& edit) {
  const int64_t timeout_ms = call.session->host.settings().strong_timeout_ms;
  return with_map_agent(call, [edit, timeout_ms](MapAgent& agent, const SendReply& send) {
    agent.change(edit, timeout_ms, [send](const Result<>& changed) { send_outcome(send, changed); });
  });
}

Outcome show_map(Call& call, const std::function<void(const MapAgent&, resp::Writer&)>& write) {
  return with_map_agent(call, [write](MapAgent& agent, const SendReply& send) {
    send([&](resp::Writer& writer) {
      if (agent.map()) return write(agent, writer);
      writer.error("CLUSTERDOWN bootstrap incomplete: all nodes of a new cluster must connect once");
    });
  });
}

// ---- replies

void write_cluster_map(const MapAgent& agent, resp::Writer& writer) {
  const ClusterMap& map = *agent.map();
  writer.map(3);
  write_entry(writer, "epoch", map.epoch);
  writer.bulk("nodes");
  writer.array(map.nodes.size());
  for (const cluster::MapNode& node : map.nodes) {
    writer.map(5);
    write_entry(writer, "id", node.id);
    write_entry(writer, "name", node.name);
    write_entry(writer, "address", cluster::host_and_port(node.host, node.port));
    write_entry(writer, "zone", node.zone);
    write_entry(writer, "state", node.leaving ? "leaving" : "member");
  }
  writer.bulk("shards");
  writer.array(map.shards.size());
  for (const auto& [id, shard] : map.shards) {
    const SlotRange slots = map.layout.shards.at(id).slots;
    cluster::ReplicaSet voters = shard.replicas;
    std::erase_if(voters, [](const cluster::PlacedReplica& replica) { return !replica.voter; });
    writer.map(5);
    write_entry(writer, "shard", id);
    write_entry(writer, "slots",
                slots.size() == 0 ? "" : std::to_string(slots.first) + '-' + std::to_string(slots.last()));
    write_entry(writer, "replicas", nodes_of(shard.replicas));
    write_entry(writer, "voters", nodes_of(voters));
    write_entry(writer, "target", nodes_of(shard.target));
  }
}

void write_move(const MapAgent& agent, ShardId id, resp::Writer& writer) {
  constexpr std::string_view kPhases[] = {"queued", "copying", "joint", "switching", "forced"};
  const cluster::ShardPlacement& shard = agent.map()->shards.at(id);
  const auto progress_of = [&agent](std::string_view node) { return agent.progress_of(node); };
  uint64_t keys = 0;
  uint64_t copied = shard.phase == cluster::MovePhase::kNone ? 0 : UINT64_MAX;
  for (const std::string& node : shard.participants()) {
    const cluster::NodeProgress* const progress = progress_of(node);
    const uint64_t held = progress != nullptr && progress->keys.contains(id) ? progress->keys.at(id) : 0;
    keys = std::max(keys, held);
    if (!shard.expects_data_on(node)) copied = std::min(copied, held);
  }
  writer.map(7);
  write_entry(writer, "shard", id);
  write_entry(writer, "phase", kPhases[static_cast<size_t>(shard.phase)]);
  write_entry(writer, "from", nodes_of(shard.replicas));
  write_entry(writer, "to", nodes_of(shard.target));
  write_entry(writer, "keys-copied", std::min(copied, keys));
  write_entry(writer, "keys", keys);
  write_entry(writer, "waiting-for", awaited_nodes(*agent.map(), id, progress_of));
}

void send_moves_of_single_node(Node& node, const SendReply& send) {
  send([&keeper = node.layouts()](resp::Writer& writer) {
    writer.array(keeper.layout().transfer ? 1 : 0);
    if (keeper.layout().transfer)
      write_transfer(keeper.layout(), nullptr, {}, keeper.report(), keeper.transfer_age_ms(), writer);
  });
}

// ---- CAPSTAN CONFIG

// Returns nullptr unless the cluster map can hold the directive.
const Directive* find_shared_directive(std::string_view name) {
  const Directive* const directive = find_directive(name);
  return directive != nullptr && directive->is_shared() ? directive : nullptr;
}

Outcome get_cluster_settings(Call& call) {
  return show_map(call, [pattern = std::string(call.args[3])](const MapAgent& agent, resp::Writer& writer) {
    auto found = agent.map()->settings;
    found.erase(std::string(kUsersSetting));
    found.erase(std::string(cluster::kDefaultScopeSetting));
    std::erase_if(found,
                  [&](const auto& each) { return !resp::glob_match(pattern, each.first, resp::LetterCase::kIgnored); });
    writer.map(found.size());
    for (const auto& [name, setting] : found) write_entry(writer, name, setting.value);
  });
}

Outcome set_cluster_settings(Call& call) {
  std::map<std::string, std::string> values;
  for (size_t at = 3; at < call.args.size(); at += 2) {
    const std::string name = lower(call.args[at].substr(0, 80));
    const Directive* const directive = find_shared_directive(name);
    if (directive == nullptr && !cluster::PlacementPolicy::has_setting(name))
      return reply_error(
          call, "ERR '" + without_value(name) + "' is not a cluster-wide setting; use CONFIG SET on each node");
    const auto [entry, is_new] = values.emplace(directive != nullptr ? directive->name : name, call.args[at + 1]);
    if (!is_new) return reply_error(call, "ERR '" + name + "' is given twice");
    if (directive == nullptr) continue;
    const Result<Settings> tried = change_settings(call.session->host.settings(), call.args.subspan(at, 2));
    if (!tried) return reply_error(call, tried.error().message);
    if (const Result<> known = check_known_to_all(*tried, *directive, call.node->active_protocol()); !known)
      return reply_error(call, known.error().message);
    // A list such as client-output-buffer-limit keeps the entries that the value does not name.
    if (directive->has(kListed) && !directive->has(kRepeated))
      entry->second = tried->values[directive_number(*directive)];
  }
  return change_map(call, [values](ClusterMap& map, const IsUp& is_up) { return set_settings(map, values, is_up); });
}

Outcome unset_cluster_setting(Call& call) {
  const std::string name = lower(call.args[3].substr(0, 80));
  const Directive* const directive = find_shared_directive(name);
  if (directive == nullptr) return reply_error(call, "ERR '" + name + "' cannot be unset");
  return change_map(call, [directive](ClusterMap& map, const IsUp&) -> Result<> {
    const auto setting = map.settings.find(std::string(directive->name));
    if (setting == map.settings.end()) return {};
    // Each node would keep the patterns only until its next start, and might then evict any key.
    if (directive->name == "maxmemory-patterns" && setting->second.value != kAllKeysPattern)
      return Error{ErrorCode::kInvalid,
                   "ERR after their next start, the nodes could evict any key; if you want that, first set "
                   "maxmemory-patterns to *"};
    map.settings.erase(setting);
    return {};
  });
}

}  // namespace

Outcome capstan_config(Call& call) {
  if (same_word(call.args[2], "set") && call.args.size() % 2 == 1) return set_cluster_settings(call);
  if (same_word(call.args[2], "get") && call.args.size() == 4) return get_cluster_settings(call);
  if (same_word(call.args[2], "unset") && call.args.size() == 4) return unset_cluster_setting(call);
  return reply_syntax_error(call);
}

Outcome capstan_leave(Call& call) {
  const bool force = call.args.size() == 4 && same_word(call.args[3], "force");
  if (call.args.size() > 3 && !force) return reply_syntax_error(call);
  const auto& nodes = call.session->host.settings().cluster;
  if (force && nodes && nodes->me == call.args[2])
    return reply_error(call, "ERR FORCE is for a dead node, and this one is running");
  return change_map(call, [force, name = std::string(call.args[2])](ClusterMap& map, const IsUp& is_up) {
    return force ? remove_node(map, name, is_up) : drain_node(map, name, is_up);
  });
}

Outcome capstan_map(Call& call) { return show_map(call, write_cluster_map); }

Outcome capstan_move(Call& call) {
  const std::optional<int64_t> number = integer_argument(call, 2);
  if (!number) return Outcome::kDone;
  if (!call.router->table().contains(*number)) return reply_error(call, "ERR there is no such shard");
  return change_map(
      call, [id = static_cast<ShardId>(*number), from = std::string(call.args[3]), to = std::string(call.args[4])](
                ClusterMap& map, const IsUp& is_up) { return move_replica(map, id, from, to, is_up); });
}

Outcome capstan_moves(Call& call) {
  if (call.node->peers() == nullptr) return on_first_worker(call, send_moves_of_single_node);
  return show_map(call, [&keeper = call.node->layouts()](const MapAgent& agent, resp::Writer& writer) {
    const ClusterMap& map = *agent.map();
    std::vector<ShardId> moving;
    for (const auto& [id, shard] : map.shards) {
      if (!shard.at_target()) moving.push_back(id);
    }
    writer.array(moving.size() + (map.layout.transfer ? 1 : 0));
    for (const ShardId id : moving) write_move(agent, id, writer);
    if (map.layout.transfer)
      write_transfer(
          map.layout, &map, [&agent](std::string_view node) { return agent.progress_of(node); }, {},
          keeper.transfer_age_ms(), writer);
  });
}

Outcome capstan_rebalance(Call& call) { return change_map(call, cluster::rebalance); }

}  // namespace capstan
