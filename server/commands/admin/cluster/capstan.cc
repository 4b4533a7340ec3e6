// CAPSTAN: about the cluster in its own words, for people.
#include "server/admin/request_ids.h"
#include "server/client/session.h"
#include "server/commands/admin/cluster/cluster_changes.h"
#include "server/commands/admin/cluster/maintenance.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/admin/cluster/promotion.h"
#include "server/commands/admin/cluster/repair.h"
#include "server/commands/admin/cluster/replica_view.h"
#include "server/commands/admin/cluster/resharding.h"
#include "server/commands/admin/cluster/surveys.h"
#include "server/commands/admin/cluster/topology_reply.h"
#include "server/commands/admin/cluster/traffic.h"
#include "server/commands/admin/cluster/transaction_list.h"
#include "server/commands/admin/info.h"
#include "server/commands/admin/key_sizes.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/help.h"
#include "server/feed/feed_commands.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

Outcome capstan_nodes(Call& call) { return reply_from_topology(call, write_capstan_nodes); }

Outcome capstan_shards(Call& call) { return reply_from_topology(call, write_capstan_shards); }

Outcome shard(Call& call) {
  const std::optional<int64_t> number = integer_argument(call, 2);
  if (!number) return Outcome::kDone;
  return reply_from_topology(call, [number = *number](const Topology& topology, resp::Writer& writer) {
    if (!topology.slot_table().contains(number)) return writer.error("ERR there is no such shard");
    const ShardStatus* const status = topology.shard(static_cast<ShardId>(number));
    if (status == nullptr) return writer.error("ERR this node does not hold the shard");
    write_capstan_shard(topology, *status, writer);
  });
}

Outcome hints(Call& call) {
  return reply_from_topology(call, [](const Topology& topology, resp::Writer& writer) {
    const auto has_hints = [](const ShardStatus& status) { return status.quorums.hints > 0; };
    writer.array(static_cast<size_t>(std::count_if(topology.shards().begin(), topology.shards().end(), has_hints)));
    for (const ShardStatus& status : topology.shards()) {
      if (!has_hints(status)) continue;
      writer.map(4);
      write_entry(writer, "shard", status.id);
      write_entry(writer, "records", status.quorums.hints);
      write_entry(writer, "bytes", status.quorums.hint_bytes);
      write_entry(writer, "waiting-for", status.quorums.hints_wait_for);
    }
  });
}

Outcome finish_upgrade(Call& call) {
  if (call.node->peers() == nullptr) return reply_error(call, "ERR a single node holds no upgrade");
  return on_first_worker(call, [](Node& node, const SendReply& send) {
    const Result<> finished = node.peers()->compatibility().finish_upgrade(*node.worker(0).settings().cluster);
    node.peers()->refresh_compatibility();
    send_outcome(send, finished);
  });
}

// On the worker that has the shard; if another node leads it, that one is asked.
Outcome transfer(Call& call) {
  const std::optional<int64_t> number = integer_argument(call, 2);
  if (!number) return Outcome::kDone;
  if (call.node->peers() == nullptr) return reply_error(call, "ERR a single node leads all its shards");
  if (!call.router->table().contains(*number)) return reply_error(call, "ERR there is no such shard");
  if (!call.session->host.settings().cluster->find(call.args[3])) return reply_error(call, "ERR there is no such node");
  Worker& worker = worker_of(*call.session);
  const auto shard = static_cast<ShardId>(*number);
  worker.post(worker.host().owner(shard), [shard, to = std::string(call.args[3]), self = worker.index(),
                                           later = LaterReply(*call.session)](Worker& owner) {
    const Result<> asked = owner.transfer(shard, to);
    owner.post(self, [later, error = asked ? std::string() : asked.error().message](Worker&) {
      later.send(error.empty() ? resp::kOk : encode_error(error));
    });
  });
  return Outcome::kLater;
}

const std::initializer_list<std::string_view> kHelp = {
    "ACTIVITY",
    "    Transactions, backups, imports and lag on all nodes.",
    "BIGKEYS <cursor> [COUNT <count>]",
    "    Iterates the database like SCAN, and replies the 20 largest keys of each step.",
    "CANCEL",
    "    Cancels the running split or merge, unless its slots are being handed over.",
    "COMPACT [<id>]",
    "    Returns the unused disk space of one shard on this node, or of all.",
    "CONFIG GET <pattern> | SET <name> <value> [<name> <value> ...] | UNSET <name>",
    "    The cluster-wide settings: the directives that all nodes share, and the placement.",
    "DEMOTE [FENCE]",
    "    Makes the cluster a read-only standby, whose data a link may replace. FENCE keeps links away too.",
    "FINISHUPGRADE",
    "    Ends the hold of cluster-hold-upgrade on all nodes. They cannot return to the earlier release afterwards.",
    "FORGETIDS <seconds>",
    "    Deletes request IDs and tokens of at least that age. Repeat it until it replies 0.",
    "HEALTH [LOCAL]",
    "    The problems of all nodes, or those that this one finds, each with a remedy.",
    "HEALTH SETUP|ADVICE|ZONES|WRITERS",
    "    Unsafe set-ups and each node's version; likely mistakes; round trips; or the nodes of siblings' writers.",
    "HEALTH EVICTION",
    "    The maxmemory by which each node evicts, its policy, and the bytes that count towards it.",
    "HINTS",
    "    The hints that this node stores for unreachable replicas, by shard.",
    "HISTORY [<seconds>]",
    "    Throughput, latency, memory and disk of all nodes over the last hour.",
    "HOTKEYS [<count>]",
    "    The keys that the clients of all nodes have used most in the last minute.",
    "KEY <key>",
    "    The key's type, version, TTL and siblings on each of its replicas.",
    "METRICS",
    "    This node's metrics in Prometheus' text format.",
    "LEAVE <node> [FORCE]",
    "    Moves the node's replicas away and removes it. FORCE removes a dead node at once.",
    "MAP",
    "    The cluster map: its epoch, the members, and each shard's slots and replicas.",
    "MERGE <id> <other>",
    "    Moves all slots of the other shard, a neighbour, to the first. Shard 0 always stays.",
    "MOVE <id> <from> <to>",
    "    Moves one replica of a shard. It stays there until REBALANCE.",
    "MOVES",
    "    The replicas that have to move, the running split or merge, and their progress.",
    "NODES",
    "    The nodes of the cluster, and how many shards each leads and follows; none if",
    "    this server is a single node.",
    "PROMOTE [FORCE] [ALLOW-EVICTION]",
    "    Makes a standby cluster writable. FORCE accepts an incomplete copy or restore.",
    "    ALLOW-EVICTION accepts the loss of the keys that exceed maxmemory.",
    "REBALANCE",
    "    Removes all pins, and spreads the replicas over the nodes.",
    "REPAIR [<id>] [FORCE]",
    "    Compares the replicas of a shard, or of all, and repairs those that differ from the",
    "    majority. FORCE needs no majority: the most common content wins, the leader's in a tie.",
    "SCRUB [<id>] [ACCEPT-LOSS|KEEP-COPIES|DROP-COPIES]",
    "    Verifies this node's data files. ACCEPT-LOSS instead gives up the keys that damage",
    "    has destroyed on this node. The others serve or delete its unverified copies of them.",
    "SHARD <id>",
    "    All that this node knows of a shard that it holds; its leader knows most.",
    "SHARDS",
    "    All shards: slots, leader, term, replicas, size and load.",
    "SLOWLOG [<count>]",
    "    The slowest commands in the slow logs of all nodes.",
    "SPLIT <id> [AT <slot>]",
    "    Moves the slots from that one on to a new shard; by default half of the bytes.",
    "TRAFFIC [<seconds>]",
    "    Samples the requests of all nodes: the load of each slot, and which requests span shards.",
    "TRANSACTIONS",
    "    This node's open and in-doubt transactions, their age, and what they wait for.",
    "TRANSFER <id> <node>",
    "    Asks the shard's leader to hand it over to that node; it does once that node has all."};

Outcome help(Call& call) { return reply_help(call, "CAPSTAN", kHelp); }

constexpr std::string_view kTips = "nondeterministic_output";

constexpr CommandDefaults kDefaults = {.group = "server"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "activity",
     .arity = 2,
     .flags = kLoading | kStale | kNoscript | kSkipSlowlog,
     .run = capstan_activity,
     .since = "capstan",
     .complexity = "O(N) for N nodes, shards and entries",
     .summary = "Lists the transactions, backups, imports and lag of all nodes",
     .tips = kTips},
    {.name = "health",
     .arity = -2,
     .flags = kLoading | kStale | kNoscript | kSkipSlowlog,
     .run = capstan_health,
     .since = "capstan",
     .complexity = "O(N) for N nodes, shards and entries",
     .summary = "Lists the problems of all nodes, each with a remedy",
     .syntax = "[LOCAL|SETUP|ADVICE|ZONES|WRITERS|EVICTION]",
     .tips = kTips},
    {.name = "history",
     .arity = -2,
     .flags = kLoading | kStale | kNoscript | kSkipSlowlog,
     .run = capstan_history,
     .since = "capstan",
     .complexity = "O(N) for N nodes, shards and entries",
     .summary = "Replies the recent throughput, latency, memory and disk of all nodes",
     .syntax = "[<seconds:integer>]",
     .tips = kTips},
    {.name = "hotkeys",
     .arity = -2,
     .flags = kAdmin | kLoading | kStale | kNoscript | kSkipSlowlog,
     .run = capstan_hotkeys,
     .since = "capstan",
     .complexity = "O(N) for N nodes, shards and entries",
     .summary = "Lists the keys that the clients of all nodes use most",
     .syntax = "[<count:integer>]",
     .tips = kTips},
    {.name = "slowlog",
     .arity = -2,
     .flags = kAdmin | kLoading | kStale | kNoscript | kSkipSlowlog,
     .run = capstan_slowlog,
     .since = "capstan",
     .complexity = "O(N) for N nodes, shards and entries",
     .summary = "Lists the slowest logged commands of all nodes",
     .syntax = "[<count:integer>]",
     .tips = kTips},
    {.name = "traffic",
     .arity = -2,
     .flags = kAdmin | kNoMulti | kLoading | kStale | kNoscript | kSkipSlowlog,
     .run = capstan_traffic,
     .since = "capstan",
     .complexity = "O(N) for N nodes, shards and entries",
     .summary = "Samples the load of each slot, and the requests that span shards",
     .syntax = "[<seconds:integer>]",
     .tips = kTips},
    {.name = "bigkeys",
     .arity = -3,
     .flags = kReadonly | kNoscript | kNoMulti | kSkipSlowlog,
     .traits = kSpansKeyspace,
     .scope = Scope::kEveryShard,
     .run = capstan_bigkeys,
     .categories = "keyspace",
     .since = "capstan",
     .complexity = "O(COUNT) for a call, and O(N) once for a collection of N elements",
     .summary = "Scans the database for its largest keys",
     .syntax = "<cursor:integer> [COUNT <count:integer>]",
     .join = Join::kCursor,
     .tips = kTips,
     .all_keys = AllKeys::kReads},
    {.name = "cancel",
     .arity = 2,
     .flags = kAdmin | kNoscript | kStale | kNoMulti,
     .run = capstan_cancel,
     .since = "capstan",
     .complexity = "O(N) for N nodes and shards; the data moves in the background",
     .summary = "Cancels the running split or merge"},
    {.name = "compact",
     .arity = -2,
     .flags = kAdmin | kStale | kNoMulti | kNoscript | kAfterOthers,
     .run = capstan_compact,
     .since = "capstan",
     .complexity = "O(N) for N bytes of data",
     .summary = "Rewrites this node's data files to return unused disk space",
     .syntax = "[<shard:integer>]",
     .tips = kTips},
    {.name = "config",
     .arity = -4,
     .flags = kAdmin | kNoscript | kStale | kNoMulti | kSomeSecret,
     .run = capstan_config,
     .since = "capstan",
     .complexity = "O(N) for N nodes and shards",
     .summary = "Shows or changes the settings of all nodes",
     .syntax = "<action:string> <name:string> [<value:string> …]"},
    {.name = "demote",
     .arity = -2,
     .flags = backup::kFeedCommandFlags | kWrite | kAfterOthers,
     .run = capstan_demote,
     .since = "capstan",
     .complexity = "O(N) for N shards",
     .summary = "Makes the cluster a read-only standby that a link may overwrite",
     .syntax = "[FENCE]",
     .all_keys = AllKeys::kWrites},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "capstan",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "finishupgrade",
     .arity = 2,
     .flags = kAdmin | kNoscript | kStale | kNoMulti,
     .run = finish_upgrade,
     .since = "capstan",
     .complexity = "O(N) for N nodes",
     .summary = "Makes a held upgrade final"},
    {.name = "forgetids",
     .arity = 3,
     .flags = kWrite | kAdmin | kNoscript | kNoMulti,
     .scope = Scope::kEveryShard,
     .run = capstan_forgetids,
     .since = "capstan",
     .complexity = "O(N) for N stored IDs",
     .summary = "Deletes old request IDs, about 10,000 per shard and call",
     .syntax = "<seconds:integer>",
     .join = Join::kSum},
    {.name = "hints",
     .arity = 2,
     .flags = kStale,
     .run = hints,
     .since = "capstan",
     .complexity = "O(N) for N shards",
     .summary = "Lists the hints that this node stores for unreachable replicas",
     .tips = kTips},
    {.name = "key",
     .arity = 3,
     .flags = kStale | kNoMulti | kAfterOthers,
     .keys = {2, 2, 1},
     .run = capstan_key,
     .categories = "keyspace read",
     .key_use = "RO ACCESS",
     .since = "capstan",
     .complexity = "O(N) for N replicas and siblings",
     .summary = "Shows a key as each of its replicas has it",
     .syntax = "<key:key>",
     .tips = kTips},
    {.name = "merge",
     .arity = 4,
     .flags = kAdmin | kNoscript | kStale | kNoMulti,
     .run = capstan_merge,
     .since = "capstan",
     .complexity = "O(N) for N nodes and shards; the data moves in the background",
     .summary = "Joins two shards with neighbouring slots",
     .syntax = "<shard:integer> <other:integer>"},
    {.name = "metrics",
     .arity = 2,
     .flags = kStale,
     .run = capstan_metrics,
     .since = "capstan",
     .complexity = "O(N) for N shards and clients",
     .summary = "Replies this node's metrics in Prometheus' text format",
     .tips = kTips},
    {.name = "leave",
     .arity = -3,
     .flags = kAdmin | kNoscript | kStale | kNoMulti,
     .run = capstan_leave,
     .since = "capstan",
     .complexity = "O(N) for N nodes and shards",
     .summary = "Drains a node and removes it from the cluster",
     .syntax = "<node:string> [FORCE]"},
    {.name = "map",
     .arity = 2,
     .flags = kStale,
     .run = capstan_map,
     .since = "capstan",
     .complexity = "O(N) for N nodes and shards",
     .summary = "Shows the cluster map",
     .tips = kTips},
    {.name = "move",
     .arity = 5,
     .flags = kAdmin | kNoscript | kStale | kNoMulti,
     .run = capstan_move,
     .since = "capstan",
     .complexity = "O(N) for N nodes and shards",
     .summary = "Moves a replica to another node",
     .syntax = "<shard:integer> <from:string> <to:string>"},
    {.name = "moves",
     .arity = 2,
     .flags = kStale,
     .run = capstan_moves,
     .since = "capstan",
     .complexity = "O(N) for N nodes and shards",
     .summary = "Shows the progress of the shards that have to move",
     .tips = kTips},
    {.name = "nodes",
     .arity = 2,
     .flags = kStale,
     .run = capstan_nodes,
     .since = "capstan",
     .complexity = "O(N) for N nodes and shards",
     .summary = "Lists the nodes of the cluster, and how many shards they lead and follow",
     .tips = kTips},
    {.name = "promote",
     .arity = -2,
     .flags = backup::kFeedCommandFlags | kWrite | kAfterOthers,
     .run = capstan_promote,
     .since = "capstan",
     .complexity = "O(N) for N shards",
     .summary = "Makes a standby cluster writable",
     .syntax = "[FORCE] [ALLOW-EVICTION]",
     .all_keys = AllKeys::kWrites},
    {.name = "rebalance",
     .arity = 2,
     .flags = kAdmin | kNoscript | kStale | kNoMulti,
     .run = capstan_rebalance,
     .since = "capstan",
     .complexity = "O(N) for N nodes and shards",
     .summary = "Removes all pins, and spreads the replicas over the nodes"},
    {.name = "repair",
     .arity = -2,
     .flags = kAdmin | kStale | kNoMulti,
     .run = capstan_repair,
     .since = "capstan",
     .complexity = "O(N) for N shards and keys in differing buckets",
     .summary = "Compares the replicas of shards and repairs those that differ",
     .syntax = "[<shard:integer>] [FORCE]",
     .tips = kTips},
    {.name = "scrub",
     .arity = -2,
     .flags = kAdmin | kStale | kNoMulti | kNoscript,
     .run = capstan_scrub,
     .since = "capstan",
     .complexity = "O(N) for N bytes of data",
     .summary = "Verifies the checksums of this node's data files",
     .syntax = "[<shard:integer>] [ACCEPT-LOSS|KEEP-COPIES|DROP-COPIES]",
     .tips = kTips},
    {.name = "shard",
     .arity = 3,
     .flags = kStale,
     .run = shard,
     .since = "capstan",
     .complexity = "O(N) for N shards",
     .summary = "Replies all that this node knows of a shard that it holds",
     .syntax = "<shard:integer>",
     .tips = kTips},
    {.name = "shards",
     .arity = 2,
     .flags = kStale,
     .run = capstan_shards,
     .since = "capstan",
     .complexity = "O(N) for N shards",
     .summary = "Lists the shards: slots, leader, term, replicas, size and load",
     .tips = kTips},
    {.name = "split",
     .arity = -3,
     .flags = kAdmin | kNoscript | kStale | kNoMulti,
     .run = capstan_split,
     .since = "capstan",
     .complexity = "O(N) for N nodes and shards; the data moves in the background",
     .summary = "Moves the upper slots of a shard to a new one",
     .syntax = "<shard:integer> [AT <slot:integer>]"},
    {.name = "transactions",
     .arity = 2,
     .flags = kStale,
     .run = capstan_transactions,
     .since = "capstan",
     .complexity = "O(N) for N shards, clients and transactions",
     .summary = "Lists this node's open and in-doubt transactions",
     .tips = kTips},
    {.name = "transfer",
     .arity = 4,
     .flags = kAdmin | kStale | kNoMulti,
     .run = transfer,
     .since = "capstan",
     .complexity = "O(1)",
     .summary = "Asks a shard's leader to hand it over to another node",
     .syntax = "<shard:integer> <node:string>"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "capstan",
     .arity = -2,
     .since = "capstan",
     .complexity = "that of the subcommand",
     .summary = "Tells about the cluster in its own words",
     .subcommands = kSubcommands},
};

}  // namespace

CommandFamily capstan_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
