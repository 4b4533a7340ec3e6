// Commands about the server as a whole.
#include <atomic>
#include <memory>
#include <set>
#include <string>

#include "base/clock.h"
#include "base/text.h"
#include "base/version.h"
#include "server/admin/every_worker.h"
#include "server/client/connection.h"
#include "server/client/monitor_feed.h"
#include "server/commands/admin/cluster/presentation.h"
#include "server/commands/admin/cluster/topology_reply.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/help.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/shard/commands/record_committer.h"
#include "server/shard/quorums/shard_quorums.h"
#include "server/table/modules.h"

namespace capstan {
namespace {

Outcome monitor(Call& call) {
  Session& session = *call.session;
  if (session.exec_commands > 0) return reply_error(call, "ERR MONITOR isn't allowed for DENY BLOCKING client");
  session.host.monitors().add(session.connection);
  // The reply waits until all workers have heard of it.
  return change_every_worker(call, [](Worker&) {});
}

Outcome role(Call& call) {
  if (call.session->listener != ListenerKind::kSentinel) {
    const Session& session = *call.session;
    const BasicConsistency level = session.default_level(session.host.settings());
    const auto write = [role = reported_role(session), level, &host = session.host](const Topology& topology,
                                                                                    resp::Writer& out) {
      write_reported_role(topology, role_for_level(role, level, topology, host.settings()), out);
    };
    return reply_from_topology(call, write);
  }
  call.reply().array(2);
  call.reply().bulk("sentinel");
  call.reply().array(1);
  call.reply().bulk(call.session->host.settings().master_name());
  return Outcome::kDone;
}

bool has_read_only_shard(Worker& worker) {
  for (const auto& shard : worker.executor().shards()) {
    const bool elsewhere = !shard->replica().exists() && shard->quorums() != nullptr;
    if (elsewhere ? shard->quorums()->notice().read_only() : shard->records().read_only()) return true;
  }
  return false;
}

// The OK of NO ONE says that the server takes writes. A standby does not, and only CAPSTAN PROMOTE checks that it may.
Outcome replicaof(Call& call) {
  if (!same_word(call.args[1], "no") || !same_word(call.args[2], "one")) {
    return reply_error(
        call,
        "ERR Capstan does not follow another server by this command. Use 'cluster join' to add a node, "
        "'capstan-admin standby' to follow a cluster, or 'capstan-admin import --follow' to follow Redis");
  }
  const auto read_only = std::make_shared<std::atomic<bool>>(false);
  const auto ask = [read_only](Worker& worker) {
    if (has_read_only_shard(worker)) *read_only = true;
  };
  worker_of(*call.session).on_every_worker(ask, [read_only, later = LaterReply(*call.session)](Worker&) {
    later.send(
        *read_only
            ? "-ERR this is a standby, or a restore is under way. Use CAPSTAN PROMOTE to make a standby take writes\r\n"
            : resp::kOk);
  });
  return Outcome::kLater;
}

Outcome lolwut(Call& call) {
  if (call.args.size() >= 3 && same_word(call.args[1], "version") && !integer_argument(call, 2)) return Outcome::kDone;
  call.reply().verbatim("txt", "Redis ver. " + std::string(kRedisVersion) + "\n");
  return Outcome::kDone;
}

Outcome list_modules(Call& call) {
  write_module_list(call.reply());
  return Outcome::kDone;
}

Outcome help(Call& call) {
  return reply_help(call, "MODULE", {"LIST", "    The modules whose commands are built in. Capstan loads no others."});
}

Outcome time(Call& call) {
  const int64_t now_us = wall_us();
  call.reply().array(2);
  call.reply().bulk(std::to_string(now_us / 1'000'000));
  call.reply().bulk(std::to_string(now_us % 1'000'000));
  return Outcome::kDone;
}

// Returns a shard that would have no majority without this node.
std::optional<ShardId> shard_that_needs_self(const Topology& topology) {
  for (const ShardStatus& shard : topology.shards()) {
    std::vector<Topology::Holder> voters = topology.holders(shard);
    std::erase_if(voters, [](const Topology::Holder& holder) { return !holder.voter; });
    const auto is_self = [&](const Topology::Holder& holder) { return holder.member == &topology.self(); };
    const auto stays = [&](const Topology::Holder& holder) {
      return !is_self(holder) && !holder.member->failing && !holder.rebuilding;
    };
    if (std::ranges::any_of(voters, is_self) && 2 * std::ranges::count_if(voters, stays) <= std::ssize(voters))
      return shard.id;
  }
  return std::nullopt;
}

Outcome shut_down_if_safe(Call& call, bool flush) {
  return reply_from_topology(
      call, [&worker = worker_of(*call.session), flush](const Topology& topology, resp::Writer& writer) {
        const std::optional<ShardId> shard = shard_that_needs_self(topology);
        if (!shard) return worker.node().shut_down(worker, flush);
        writer.error("ERR Errors trying to SHUTDOWN: shard " + std::to_string(*shard) + " would lose its majority");
      });
}

// On success the connection is closed without a reply, as everything else. Data are never dropped: NOSAVE only leaves
// out the flush, what the journal has is there after the next start.
Outcome shutdown(Call& call) {
  std::set<std::string> options;
  for (const std::string_view word : call.args.subspan(1)) options.insert(lower(word));
  const auto take = [&options](const char* name) { return options.erase(name) != 0; };
  const bool save = take("save"), nosave = take("nosave"), abort = take("abort");
  const bool safe = take("safe"), force = take("force"), failover = take("failover");
  take("now");
  if (!options.empty()) return reply_syntax_error(call);
  if ((save && nosave) || (abort && call.args.size() > 2)) return reply_syntax_error(call);
  if (abort) return reply_error(call, "ERR No shutdown in progress.");
  const bool clustered = call.node->peers() != nullptr;  // every shutdown then hands the leaderships over
  if (failover && !clustered) return reply_error(call, "ERR SHUTDOWN FAILOVER is only supported in cluster mode.");
  if (safe && !force && clustered) return shut_down_if_safe(call, !nosave);
  call.node->shut_down(worker_of(*call.session), !nosave);
  return Outcome::kLater;
}

constexpr CommandDefaults kDefaults = {.group = "server", .complexity = "O(1)"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "5.0.0",
     .summary = "Lists the subcommands"},
    {.name = "list",
     .arity = 2,
     .flags = kAdmin | kNoscript,
     .run = list_modules,
     .since = "4.0.0",
     .summary = "Lists the modules whose commands are built in",
     .tips = "nondeterministic_output_order"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "lolwut",
     .arity = -1,
     .flags = kReadonly | kFast,
     .run = lolwut,
     .since = "5.0.0",
     .summary = "Replies the Redis version that the server implements",
     .syntax = "[VERSION <version:integer>]"},
    {.name = "module",
     .arity = -2,
     .since = "4.0.0",
     .complexity = "that of the subcommand",
     .summary = "Commands about modules",
     .subcommands = kSubcommands},
    {.name = "monitor",
     .arity = 1,
     .flags = kAdmin | kNoscript | kLoading | kStale,
     .run = monitor,
     .categories = "dangerous",
     .since = "1.0.0",
     .summary = "Shows every command that the server runs from now on"},
    {.name = "replicaof",
     .arity = 3,
     .flags = kAdmin | kNoscript | kStale | kNoAsyncLoading,
     .run = replicaof,
     .since = "5.0.0",
     .summary = "Confirms that the server takes writes; it cannot follow another one",
     .syntax = "NO ONE"},
    {.name = "slaveof",
     .arity = 3,
     .flags = kAdmin | kNoscript | kStale | kNoAsyncLoading,
     .run = replicaof,
     .since = "1.0.0",
     .summary = "Confirms that the server takes writes; it cannot follow another one",
     .syntax = "NO ONE"},
    {.name = "role",
     .arity = 1,
     .flags = kNoscript | kLoading | kStale | kFast,
     .traits = kOnSentinelPort,
     .run = role,
     .categories = "admin dangerous",
     .since = "2.8.12",
     .summary = "Replies the server's part in replication"},
    {.name = "shutdown",
     .arity = -1,
     .flags = kAdmin | kNoscript | kLoading | kStale | kNoMulti | kAllowBusy,
     .run = shutdown,
     .categories = "dangerous",
     .since = "1.0.0",
     .complexity = "that of a flush",
     .summary = "Stops the server; all data are kept",
     .syntax = "[NOSAVE|SAVE] [NOW] [FORCE] [ABORT] [SAFE] [FAILOVER]"},
    {.name = "time",
     .arity = 1,
     .flags = kLoading | kStale | kFast,
     .run = time,
     .since = "2.6.0",
     .summary = "Replies the time as seconds and microseconds of Unix time",
     .tips = "nondeterministic_output"},
};

}  // namespace

CommandFamily server_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
