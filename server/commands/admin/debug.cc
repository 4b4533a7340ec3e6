// DEBUG, as far as tests need it: SLEEP, OBJECT, SET-ACTIVE-EXPIRE, DIVERGE. Only with enable-debug-command.
#include <algorithm>
#include <cerrno>
#include <cmath>
#include <cstdlib>
#include <ctime>
#include <memory>
#include <string>

#include "base/text.h"
#include "resp/reply_items.h"
#include "server/admin/every_worker.h"
#include "server/client/connection.h"
#include "server/commands/data/common/help.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/shard/bulk/bulk_applier.h"

namespace capstan {
namespace {

bool allowed(const Call& call) {
  const Settings& settings = call.session->host.settings();
  if (settings.debug_access != Access::kLocal) return settings.debug_access == Access::kYes;
  const std::string& address = call.session->peer_address;
  return call.session->unix_socket || address.starts_with("127.") || address.starts_with("[::1]");
}

// Keeps the worker from doing anything else, which is what it is for. Text that is no number is 0, as with Redis.
Outcome sleep(Call& call) {
  const double seconds = std::clamp(std::strtod(std::string(call.args[2]).c_str(), nullptr), 0.0, 1e6);
  timespec left{static_cast<time_t>(seconds), static_cast<long>((seconds - std::floor(seconds)) * 1e9)};
  while (nanosleep(&left, &left) != 0 && errno == EINTR) {
  }
  call.reply().ok();
  return Outcome::kDone;
}

Outcome switch_on_every_shard(Call& call, void (*set)(Shard&, bool on)) {
  const bool on = std::strtol(std::string(call.args[2]).c_str(), nullptr, 10) != 0;
  return change_every_worker(call, [set, on](Worker& worker) {
    for (const auto& shard : worker.executor().shards()) set(*shard, on);
  });
}

void set_active_expiry(Shard& shard, bool on) { shard.set_active_expiry(on); }
void set_bulk_apply(Shard& shard, bool on) { shard.bulk_applier().set_enabled(on); }

// ---- OBJECT: put together from what other commands say of the key

TransactionCommand shard_command(Database database, std::string_view full_name,
                                 std::initializer_list<std::string_view> words) {
  return {&command_by_full_name(full_name), database, OwnedArguments(std::span(words.begin(), words.size()))};
}

void describe_object(ClientHost& host, Task& task, std::string_view replies) {
  resp::OutputBuffer out;
  resp::Writer writer(out, task.protocol);
  const std::vector<size_t>& ends = task.as<Transaction>()->reply_ends;
  const auto value = [&](size_t i) { return std::string(resp::first_reply(replies.substr(ends[i - 1])).text); };
  if (task.as<Transaction>()->refused) {
    writer.raw(replies);
  } else if (replies.starts_with(":0")) {
    writer.error("ERR no such key");
  } else {
    writer.simple("Value at:0x0 refcount:1 encoding:" + value(1) + " serializedlength:" + value(2) +
                  " lru:0 lru_seconds_idle:" + value(3));
  }
  host.deliver(task.reply_to, out.view(), 0);
}

Outcome object(Call& call) {
  Session& session = *call.session;
  const std::string_view key = call.args[2];
  auto task = make_task({session.reply_address, session.database, session.protocol}, call.router->shard_of(key), {},
                        command_by_full_name("exec"), Transaction());
  auto& commands = task->as<Transaction>()->commands;
  commands.push_back(shard_command(session.database, "exists", {"exists", key}));
  commands.push_back(shard_command(session.database, "object|encoding", {"object", "encoding", key}));
  commands.push_back(shard_command(session.database, "memory|usage", {"memory", "usage", key}));
  commands.push_back(shard_command(session.database, "object|idletime", {"object", "idletime", key}));
  task->consistency.timeout_ms = session.host.settings().strong_timeout_ms;
  task->on_done = describe_object;
  session.host.submit_to_owner(std::move(task));
  return Outcome::kLater;
}

// ---- DIVERGE: changes a key on this node's replica alone, without a record

// Returns the reply.
std::string_view diverge_key(Shard& holder, Database selected, const std::string& key,
                             const std::optional<std::string>& source) try {
  const ReplicaView replica = holder.replica();
  const Database database = holder.database_map(Level::kLocal).stored(selected);
  if (!replica.exists()) return "-ERR this node holds no cluster replica of the key's shard\r\n";
  if (!replica.is_complete() || replica.has_pending_write(database, key)) {
    return "-TRYAGAIN the replica is incomplete, or the key has uncommitted writes\r\n";
  }
  KeyState state;
  if (source && !holder.keyspace().reader().state_of(database, *source, state))
    return "-ERR no such key in the same shard\r\n";
  holder.keyspace().rebuilder().install(database, key, state);
  return resp::kOk;
} catch (const lmdb_store::DamagedData&) {
  return "-CORRUPT the key is damaged on disk\r\n";
}

Outcome diverge(Call& call) {
  Worker& worker = worker_of(*call.session);
  const ShardId id = worker.host().router().shard_of(call.args[2]);
  std::optional<std::string> source;
  if (call.args.size() == 4) source = call.args[3];
  auto change = [id, source, database = call.session->database, key = std::string(call.args[2]),
                 origin = worker.index(), later = LaterReply(*call.session)](Worker& owner) {
    Shard* const shard = owner.executor().shard(id);
    const std::string reply = shard == nullptr ? '-' + closed_shard_error(id) + "\r\n"
                                               : std::string(diverge_key(*shard, database, key, source));
    owner.post(origin, [later, reply](Worker&) { later.send(reply); });
  };
  worker.post(worker.host().owner(id), std::move(change));
  return Outcome::kLater;
}

Outcome help(Call& call) {
  return reply_help(call, "DEBUG",
                    {
                        "DIVERGE <key> [<source>]",
                        "    Damages this node's replica alone: drops the key, or makes it a copy of <source>.",
                        "OBJECT <key>",
                        "    How a key is stored; serializedlength is its size in memory.",
                        "SET-ACTIVE-EXPIRE <0|1>",
                        "    Whether keys that expired are removed in the background.",
                        "SET-BULK-APPLY <0|1>",
                        "    Whether this node applies committed bulk writes. Until one does, their keys stay locked.",
                        "SLEEP <seconds>",
                        "    Stops this connection's worker for a time.",
                    });
}

Outcome debug(Call& call) {
  if (!allowed(call)) {
    return reply_error(call,
                       "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can "
                       "run it from a local connection, otherwise you need to set this option in the configuration "
                       "file, and then restart the server.");
  }
  const std::string_view subcommand = call.args[1];
  if (call.args.size() == 2 && same_word(subcommand, "help")) return help(call);
  if ((call.args.size() == 3 || call.args.size() == 4) && same_word(subcommand, "diverge")) return diverge(call);
  if (call.args.size() == 3) {
    if (same_word(subcommand, "sleep")) return sleep(call);
    if (same_word(subcommand, "object")) return object(call);
    if (same_word(subcommand, "set-active-expire")) return switch_on_every_shard(call, set_active_expiry);
    if (same_word(subcommand, "set-bulk-apply")) return switch_on_every_shard(call, set_bulk_apply);
  }
  return reply_wrong_subcommand(call, "DEBUG");
}

constexpr CommandSpec kCommands[] = {
    {.name = "debug",
     .arity = -2,
     .flags = kAdmin | kNoscript | kLoading | kStale,
     .run = debug,
     .group = "server",
     .since = "1.0.0",
     .complexity = "Depends on the subcommand",
     .summary = "Helps to test clients",
     .syntax = "DIVERGE <key:key> [<source:key>]|OBJECT <key:key>|SET-ACTIVE-EXPIRE <enabled:integer>|SLEEP "
               "<seconds:double>|HELP"},
};

}  // namespace

CommandFamily debug_commands() { return {kCommands}; }

}  // namespace capstan
