// What the commands for scripts and for functions have in common.
#pragma once

#include "server/commands/data/common/arguments.h"
#include "server/scripting/script_engine.h"

namespace capstan::scripting {

inline constexpr std::string_view kOnAllShards = "request_policy:all_shards response_policy:all_succeeded";

// Completes the row of EVAL, FCALL or one of their variants, whose flags are kWrite or kReadonly.
constexpr CommandSpec invocation_row(CommandSpec row) {
  const bool writes = row.flags == kWrite;
  row.arity = -3;
  row.flags |= kScripting | kNoscript | kStale | kSkipMonitor | kNoMandatoryKeys | kMovableKeys;
  if (writes) row.flags |= kMayReplicate;
  row.traits |= kInvokesScript;
  row.keys = {.numkeys = 2};
  row.scope = Scope::kShard;
  row.categories = row.group = "scripting";
  row.key_use = writes ? "RW ACCESS UPDATE" : "RO ACCESS";
  row.complexity = "that of the script";
  return row;
}

// Completes the row of a subcommand of SCRIPT or FUNCTION. With a join, it runs on every shard.
constexpr CommandSpec subcommand_row(CommandSpec row) {
  row.flags |= row.name == "help" ? kLoading | kStale : uint32_t{kNoscript};
  row.scope = row.join == Join::kNone ? Scope::kConnection : Scope::kEveryShard;
  row.categories = row.group = "scripting";
  if (row.complexity.empty()) row.complexity = "O(1)";
  return row;
}

// Checks numkeys against the arguments. False: the error is replied.
inline bool check_key_count(Call& call, int64_t keys) {
  if (keys >= 0 && static_cast<size_t>(keys) <= call.args.size() - 3) return true;
  reply_error(call, keys < 0 ? "ERR Number of keys can't be negative"
                             : "ERR Number of keys can't be greater than number of args");
  return false;
}

inline bool has_flush_mode_or_none(const Call& call) {
  return call.args.size() == 2 ||
         (call.args.size() == 3 && (same_word(call.args[2], "sync") || same_word(call.args[2], "async")));
}

inline Outcome reply_ok(Call& call) {
  call.reply().ok();
  return Outcome::kDone;
}

inline Outcome kill_busy_scripts(Call& call) {
  const auto busy = call.scripts->busy_scripts();
  for (const auto& script : busy) script->killed = true;
  return busy.empty() ? reply_error(call, "NOTBUSY No scripts in execution right now.") : reply_ok(call);
}

constexpr CommandSpec kill_row(std::string_view since) {
  return subcommand_row({.name = "kill",
                         .arity = 2,
                         .flags = kAllowBusy,
                         .run = kill_busy_scripts,
                         .since = since,
                         .summary = "Stops long-running scripts and functions, and discards their writes",
                         .join = Join::kAnySuccess,
                         .tips = "request_policy:all_shards response_policy:one_succeeded"});
}

}  // namespace capstan::scripting
