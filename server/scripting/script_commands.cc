// EVAL, EVALSHA, their read-only forms, and SCRIPT.
#include <algorithm>
#include <array>

#include "server/commands/data/common/help.h"
#include "server/scripting/command_parts.h"
#include "server/scripting/interpreter.h"
#include "server/scripting/script_store.h"

namespace capstan {
namespace scripting {
namespace {

constexpr std::string_view kNoScript = "NOSCRIPT No matching script. Please use EVAL.";

Result<const Callable*> compile_and_store(Call& call, std::string_view source) {
  const std::string sha = sha1_hex(source);
  Result<const Callable*> script = call.scripts->interpreter().script(sha, [source] { return source; });
  ScriptStore store(call.eval());
  // A read may add to the Raft log, but not to a writer's log.
  const bool may_write = (call.spec->flags & kWrite) != 0 || call.eval().log().agreed();
  if (!script || !may_write || store.has_script(sha)) return script;
  store.add_script(sha, source);
  if (script_reach(call.eval(), call.spec->is(kInvokesScript), call.options.confined).other_shards)
    call.scripts->host().spread_script(source);
  return script;
}

Outcome run_script(Call& call, const Result<const Callable*>& script, size_t keys) {
  if (!script) return reply_error(call, script.error().message);
  call.scripts->interpreter().run(**script, call, keys, call.scripts->shard());
  return Outcome::kDone;
}

Outcome eval(Call& call) {
  const std::optional<int64_t> keys = integer_argument(call, 2);
  if (!keys || !check_key_count(call, *keys)) return Outcome::kDone;
  return run_script(call, compile_and_store(call, call.args[1]), *keys);
}

Outcome evalsha(Call& call) {
  if (call.args[1].size() != kSha1Digits) return reply_error(call, kNoScript);
  const std::optional<int64_t> keys = integer_argument(call, 2);
  if (!keys || !check_key_count(call, *keys)) return Outcome::kDone;
  std::array<char, kSha1Digits> digits;
  std::transform(call.args[1].begin(), call.args[1].end(), digits.begin(), to_lower);
  const std::string_view sha(digits.data(), digits.size());
  ScriptStore store(call.eval());
  if (!store.has_script(sha)) return reply_error(call, kNoScript);
  return run_script(call, call.scripts->interpreter().script(sha, [&] { return store.script_source(sha); }), *keys);
}

Outcome script_load(Call& call) {
  const Result<const Callable*> script = compile_and_store(call, call.args[2]);
  if (!script) return reply_error(call, script.error().message);
  call.reply().bulk((*script)->name);
  return Outcome::kDone;
}

Outcome script_exists(Call& call) {
  call.reply().array(call.args.size() - 2);
  for (const std::string_view sha : call.args.subspan(2)) {
    call.reply().integer(sha.size() == kSha1Digits && ScriptStore(call.eval()).has_script(lower(sha)));
  }
  return Outcome::kDone;
}

Outcome script_show(Call& call) {
  ScriptStore store(call.eval());
  const std::string sha = lower(call.args[2].substr(0, kSha1Digits + 1));
  if (sha.size() != kSha1Digits || !store.has_script(sha)) return reply_error(call, "NOSCRIPT No matching script.");
  call.reply().bulk(store.script_source(sha));
  return Outcome::kDone;
}

Outcome script_flush(Call& call) {
  if (!has_flush_mode_or_none(call)) return reply_error(call, "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
  ScriptStore(call.eval()).remove_scripts();
  return reply_ok(call);
}

Outcome script_debug(Call& call) {
  if (same_word(call.args[2], "no")) return reply_ok(call);
  const bool valid = same_word(call.args[2], "yes") || same_word(call.args[2], "sync");
  return reply_error(call, valid ? "ERR the Lua debugger is not supported" : "ERR Use SCRIPT DEBUG YES/SYNC/NO");
}

Outcome script_help(Call& call) {
  return reply_help(
      call, "SCRIPT",
      {"LOAD <script>", "    Stores a script on every shard and returns its SHA-1.", "EXISTS <sha1> [<sha1> ...]",
       "    Tells for each script whether every shard has it.", "SHOW <sha1>", "    Returns the source of a script.",
       "FLUSH [ASYNC|SYNC]", "    Removes all stored scripts.", "KILL",
       "    Stops long-running scripts and discards their writes.", "DEBUG NO",
       "    Does nothing: there is no debugger."});
}

constexpr std::string_view kOnAllNodes = "request_policy:all_nodes response_policy:all_succeeded";

constexpr CommandDefaults kDefaults = {.categories = "scripting", .group = "scripting"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "load",
     .arity = 3,
     .flags = kScripting | kWrite | kMayReplicate | kStale | kNoscript,
     .scope = Scope::kEveryShard,
     .run = script_load,
     .since = "2.6.0",
     .complexity = "O(N) for a script of N bytes",
     .summary = "Stores a script for EVALSHA",
     .syntax = "<script:string>",
     .join = Join::kFirstShard,
     .tips = kOnAllNodes},
    {.name = "exists",
     .arity = -3,
     .flags = kScripting | kNoscript,
     .scope = Scope::kEveryShard,
     .run = script_exists,
     .since = "2.6.0",
     .complexity = "O(N) for N scripts",
     .summary = "Tells which scripts are stored",
     .syntax = "<sha1:string> …",
     .join = Join::kAnd,
     .tips = "request_policy:all_shards response_policy:agg_logical_and"},
    {.name = "show",
     .arity = 3,
     .flags = kScripting | kStale | kNoscript,
     .scope = Scope::kEveryShard,
     .run = script_show,
     .since = "8.0.0",
     .complexity = "O(1)",
     .summary = "Replies the source of a stored script",
     .syntax = "<sha1:string>",
     .join = Join::kAnySuccess},
    {.name = "flush",
     .arity = -2,
     .flags = kScripting | kWrite | kMayReplicate | kNoscript,
     .scope = Scope::kEveryShard,
     .run = script_flush,
     .since = "2.6.0",
     .complexity = "O(1)",
     .summary = "Removes all stored scripts",
     .syntax = "[ASYNC|SYNC]",
     .join = Join::kOk,
     .tips = kOnAllNodes},
    {.name = "kill",
     .arity = 2,
     .flags = kAllowBusy | kNoscript,
     .scope = Scope::kEveryShard,
     .run = kill_busy_scripts,
     .since = "2.6.0",
     .complexity = "O(1)",
     .summary = "Stops long-running scripts and functions, and discards their writes",
     .join = Join::kAnySuccess,
     .tips = "request_policy:all_shards response_policy:one_succeeded"},
    {.name = "debug",
     .arity = 3,
     .flags = kNoscript,
     .run = script_debug,
     .since = "3.2.0",
     .complexity = "O(1)",
     .summary = "Accepts only NO: there is no debugger",
     .syntax = "(YES|SYNC|NO)"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = script_help,
     .since = "5.0.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
};

constexpr std::string_view kEvalSyntax = "<script:string> <numkeys:integer> [<key:key> …] [<arg:string> …]";
constexpr std::string_view kEvalshaSyntax = "<sha1:string> <numkeys:integer> [<key:key> …] [<arg:string> …]";

constexpr CommandSpec kCommands[] = {
    {.name = "eval",
     .arity = -3,
     .flags = kWrite | kMayReplicate | kInvocationFlags,
     .traits = kInvokesScript,
     .keys = {.numkeys = 2},
     .scope = Scope::kShard,
     .run = eval,
     .key_use = "RW ACCESS UPDATE",
     .since = "2.6.0",
     .complexity = "that of the script",
     .summary = "Runs a Lua script atomically",
     .syntax = kEvalSyntax},
    {.name = "eval_ro",
     .arity = -3,
     .flags = kReadonly | kInvocationFlags,
     .traits = kInvokesScript,
     .keys = {.numkeys = 2},
     .scope = Scope::kShard,
     .run = eval,
     .key_use = "RO ACCESS",
     .since = "7.0.0",
     .complexity = "that of the script",
     .summary = "Runs a Lua script that only reads",
     .syntax = kEvalSyntax},
    {.name = "evalsha",
     .arity = -3,
     .flags = kWrite | kMayReplicate | kInvocationFlags,
     .traits = kInvokesScript | kNamesScript,
     .keys = {.numkeys = 2},
     .scope = Scope::kShard,
     .run = evalsha,
     .key_use = "RW ACCESS UPDATE",
     .since = "2.6.0",
     .complexity = "that of the script",
     .summary = "Runs a stored script atomically",
     .syntax = kEvalshaSyntax},
    {.name = "evalsha_ro",
     .arity = -3,
     .flags = kReadonly | kInvocationFlags,
     .traits = kInvokesScript | kNamesScript,
     .keys = {.numkeys = 2},
     .scope = Scope::kShard,
     .run = evalsha,
     .key_use = "RO ACCESS",
     .since = "7.0.0",
     .complexity = "that of the script",
     .summary = "Runs a stored script that only reads",
     .syntax = kEvalshaSyntax},
    {.name = "script",
     .arity = -2,
     .since = "2.6.0",
     .complexity = "depends on the subcommand",
     .summary = "Manages stored scripts",
     .subcommands = kSubcommands},
};

}  // namespace
}  // namespace scripting

CommandFamily script_commands() { return {scripting::kCommands, scripting::kDefaults}; }

}  // namespace capstan
