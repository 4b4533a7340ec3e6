// FCALL, FCALL_RO and FUNCTION.
#include <algorithm>
#include <bit>
#include <set>

#include "resp/glob.h"
#include "server/commands/data/common/help.h"
#include "server/scripting/command_parts.h"
#include "server/scripting/function_dump.h"
#include "server/scripting/interpreter.h"
#include "server/scripting/script_store.h"

namespace capstan {
namespace scripting {
namespace {

Result<const Library*> stored_library(Call& call, const std::string& name) {
  ScriptStore store(call.eval());
  const std::optional<std::string> sha = store.library_sha(name);
  if (!sha) return script_error("Library not found");
  return call.scripts->interpreter().library(*sha, [&] { return store.library_source(name); });
}

Outcome fcall(Call& call) {
  constexpr std::string_view kNotFound = "ERR Function not found";
  const std::string name = lower(call.args[1]);
  const std::optional<std::string> library_name = ScriptStore(call.eval()).library_of(name);
  if (!library_name) return reply_error(call, kNotFound);
  const Result<const Library*> library = stored_library(call, *library_name);
  if (!library) return reply_error(call, library.error().message);
  // After concurrent weak loads, the index also lists the functions of the version that lost.
  const auto function = (*library)->functions.find(name);
  if (function == (*library)->functions.end()) return reply_error(call, kNotFound);
  const std::optional<int64_t> keys = resp::parse_integer(call.args[2]);
  if (!keys) return reply_error(call, "ERR Bad number of keys provided");
  if (!check_key_count(call, *keys)) return Outcome::kDone;
  call.scripts->function_called(call);
  call.scripts->interpreter().run_function(**library, function->second, call, *keys, call.scripts->shard(),
                                           call.scripts->function_calls());
  call.scripts->function_returned();
  return Outcome::kDone;
}

// --- LOAD, RESTORE, DELETE, FLUSH

// What happens to the libraries that are stored already.
enum class InstallMode : uint8_t { kAppend, kReplace, kFlush };

Result<> check_collisions(ScriptStore& store, std::span<const Library* const> libraries, InstallMode mode) {
  std::set<std::string> names;
  for (const Library* const library : libraries) {
    if (!names.insert(library->name).second || (mode == InstallMode::kAppend && store.library_sha(library->name)))
      return script_error("Library '" + library->name + "' already exists");
  }
  std::set<std::string> functions;
  for (const Library* const library : libraries) {
    for (const auto& [key, function] : library->functions) {
      const std::optional<std::string> owner = mode == InstallMode::kFlush ? std::nullopt : store.library_of(key);
      if (!functions.insert(key).second || (owner && !names.contains(*owner)))
        return script_error("Function " + function.name + " already exists");
    }
  }
  return {};
}

// Stores all of the libraries or none.
Result<> install_libraries(Call& call, std::span<const std::string> sources, InstallMode mode) {
  ScriptStore store(call.eval());
  std::vector<const Library*> libraries;
  for (const std::string& source : sources) {
    const Result<const Library*> library = call.scripts->interpreter().load_library(source);
    if (!library) return library.error();
    libraries.push_back(*library);
  }
  if (Result<> checked = check_collisions(store, libraries, mode); !checked) return checked;
  if (mode == InstallMode::kFlush) store.remove_libraries();
  for (const Library* const library : libraries) store.remove_library(library->name);
  for (size_t i = 0; i < libraries.size(); ++i) store.add_library(*libraries[i], sources[i]);
  return {};
}

Outcome function_load(Call& call) {
  const auto options = call.args.subspan(2, call.args.size() - 3);
  for (const std::string_view option : options) {
    if (!same_word(option, "replace")) return reply_error(call, "ERR Unknown option given: " + std::string(option));
  }
  const std::string source(call.args.back());
  const Result<> installed =
      install_libraries(call, {&source, 1}, options.empty() ? InstallMode::kAppend : InstallMode::kReplace);
  if (!installed) return reply_error(call, installed.error().message);
  call.reply().bulk(*parse_library_name(source));
  return Outcome::kDone;
}

Outcome function_restore(Call& call) {
  if (call.args.size() > 4) return reply_wrong_subcommand(call, "FUNCTION");
  const std::string policy = call.args.size() == 4 ? lower(call.args[3]) : "append";
  if (policy != "append" && policy != "replace" && policy != "flush")
    return reply_error(call, "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
  const InstallMode mode = policy == "append"  ? InstallMode::kAppend
                           : policy == "flush" ? InstallMode::kFlush
                                               : InstallMode::kReplace;
  const Result<std::vector<std::string>> sources = decode_function_dump(call.args[2], call.max_string_bytes);
  const Result<> installed = sources ? install_libraries(call, *sources, mode) : sources.error();
  return installed ? reply_ok(call) : reply_error(call, installed.error().message);
}

// Answers what FUNCTION LOAD REPLACE or SCRIPT LOAD would, and stores nothing. ALONE ignores the stored libraries.
Outcome check_code(Call& call) {
  const std::string_view source = call.args[2];
  Interpreter& interpreter = call.scripts->interpreter();
  if (same_word(call.args[1], "script")) {
    const Result<const Callable*> script = interpreter.script(sha1_hex(source), [&] { return source; });
    return script ? reply_ok(call) : reply_error(call, script.error().message);
  }
  const bool alone = same_word(call.args[1], "alone");
  if (!alone && !same_word(call.args[1], "merge")) return reply_syntax_error(call);
  const Result<const Library*> library = interpreter.load_library(source);
  if (!library) return reply_error(call, library.error().message);
  ScriptStore store(call.eval());
  const Result<> checked = check_collisions(store, {&*library, 1}, alone ? InstallMode::kFlush : InstallMode::kReplace);
  return checked ? reply_ok(call) : reply_error(call, checked.error().message);
}

Outcome function_delete(Call& call) {
  const bool removed = ScriptStore(call.eval()).remove_library(call.args[2]);
  return removed ? reply_ok(call) : reply_error(call, "ERR Library not found");
}

Outcome function_flush(Call& call) {
  if (call.args.size() > 3) return reply_wrong_subcommand(call, "FUNCTION");
  if (!has_flush_mode_or_none(call)) return reply_error(call, "ERR FUNCTION FLUSH only supports SYNC|ASYNC option");
  const Result<> flushed = install_libraries(call, {}, InstallMode::kFlush);
  return flushed ? reply_ok(call) : reply_error(call, flushed.error().message);
}

// --- LIST, DUMP, STATS

void write_bulks(resp::Writer& reply, std::initializer_list<std::string_view> texts) {
  for (const std::string_view text : texts) reply.bulk(text);
}

void write_library(Call& call, const Library& library, bool with_code) {
  resp::Writer& reply = call.reply();
  reply.map(with_code ? 4 : 3);
  write_bulks(reply, {"library_name", library.name, "engine", "LUA", "functions"});
  reply.array(library.functions.size());
  for (const auto& [key, function] : library.functions) {
    reply.map(3);
    write_bulks(reply, {"name", function.name, "description"});
    function.description ? reply.bulk(*function.description) : reply.null();
    reply.bulk("flags");
    reply.set(std::popcount(*function.flags));
    for (const std::string_view flag : kScriptFlagNames) {
      if ((*function.flags & script_flag(flag)) != 0) reply.simple(flag);
    }
  }
  if (with_code) write_bulks(reply, {"library_code", ScriptStore(call.eval()).library_source(library.name)});
}

Outcome function_list(Call& call) {
  bool with_code = false;
  std::optional<std::string> pattern;
  for (size_t i = 2; i < call.args.size(); ++i) {
    if (!with_code && same_word(call.args[i], "withcode")) {
      with_code = true;
    } else if (!pattern && same_word(call.args[i], "libraryname")) {
      if (++i == call.args.size()) return reply_error(call, "ERR library name argument was not given");
      pattern = lower(call.args[i]);
    } else {
      return reply_error(call, "ERR Unknown argument " + std::string(call.args[i]));
    }
  }
  std::vector<const Library*> libraries;
  for (const std::string& name : ScriptStore(call.eval()).library_names()) {
    if (pattern && !resp::glob_match(*pattern, lower(name))) continue;
    const Result<const Library*> library = stored_library(call, name);
    if (!library) return reply_error(call, library.error().message);
    libraries.push_back(*library);
  }
  call.reply().array(libraries.size());
  for (const Library* const library : libraries) write_library(call, *library, with_code);
  return Outcome::kDone;
}

Outcome function_dump(Call& call) {
  ScriptStore store(call.eval());
  std::vector<std::string> sources;
  for (const std::string& name : store.library_names()) sources.emplace_back(store.library_source(name));
  call.reply().bulk(encode_function_dump(sources));
  return Outcome::kDone;
}

void write_running_function(Call& call) {
  resp::Writer& reply = call.reply();
  for (const auto& script : call.scripts->busy_scripts()) {
    if (script->function_call.empty()) continue;
    reply.map(3);
    write_bulks(reply, {"name", script->function_call[1], "command"});
    reply.array(script->function_call.size());
    for (const std::string& word : script->function_call) reply.bulk(word);
    reply.bulk("duration_ms");
    return reply.integer(coarse_ms() - script->started_ms);
  }
  reply.null();
}

Outcome function_stats(Call& call) {
  resp::Writer& reply = call.reply();
  ScriptStore store(call.eval());
  reply.map(2);
  reply.bulk("running_script");
  write_running_function(call);
  reply.bulk("engines");
  reply.map(1);
  reply.bulk("LUA");
  reply.map(2);
  reply.bulk("libraries_count");
  reply.integer(static_cast<int64_t>(store.library_count()));
  reply.bulk("functions_count");
  reply.integer(static_cast<int64_t>(store.function_count()));
  return Outcome::kDone;
}

Outcome function_help(Call& call) {
  return reply_help(call, "FUNCTION",
                    {"LOAD [REPLACE] <code>", "    Stores a library on every shard and returns its name.",
                     "DELETE <library>", "    Removes a library.", "FLUSH [ASYNC|SYNC]", "    Removes all libraries.",
                     "LIST [LIBRARYNAME <pattern>] [WITHCODE]", "    Describes the libraries and their functions.",
                     "DUMP", "    Returns all libraries as one payload.", "RESTORE <payload> [APPEND|REPLACE|FLUSH]",
                     "    Loads the libraries of such a payload.", "STATS",
                     "    Counts libraries and functions, and shows a long-running function.", "KILL",
                     "    Stops long-running functions and discards their writes."});
}

constexpr std::string_view kByCodeSize = "O(N) for N bytes of code";

constexpr CommandDefaults kDefaults = {.scope = Scope::kEveryShard, .group = "scripting"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "load",
     .arity = -3,
     .flags = kScripting | kWrite | kDenyOom | kNoscript,
     .run = function_load,
     .categories = "scripting",
     .since = "7.0.0",
     .complexity = kByCodeSize,
     .summary = "Stores a library of functions",
     .syntax = "[REPLACE] <function-code:string>",
     .join = Join::kFirstShard,
     .tips = kOnAllShards},
    {.name = "restore",
     .arity = -3,
     .flags = kScripting | kWrite | kDenyOom | kNoscript,
     .run = function_restore,
     .categories = "scripting",
     .since = "7.0.0",
     .complexity = kByCodeSize,
     .summary = "Loads the libraries of a FUNCTION DUMP",
     .syntax = "<serialized-value:string> [FLUSH|APPEND|REPLACE]",
     .join = Join::kOk,
     .tips = kOnAllShards},
    {.name = "delete",
     .arity = 3,
     .flags = kScripting | kWrite | kNoscript,
     .run = function_delete,
     .categories = "scripting",
     .since = "7.0.0",
     .complexity = "O(N) for N functions",
     .summary = "Removes a library",
     .syntax = "<library-name:string>",
     .join = Join::kOk,
     .tips = kOnAllShards},
    {.name = "flush",
     .arity = -2,
     .flags = kScripting | kWrite | kNoscript,
     .run = function_flush,
     .categories = "scripting",
     .since = "7.0.0",
     .complexity = "O(1)",
     .summary = "Removes all libraries",
     .syntax = "[ASYNC|SYNC]",
     .join = Join::kOk,
     .tips = kOnAllShards},
    {.name = "list",
     .arity = -2,
     .flags = kScripting | kNoscript,
     .run = function_list,
     .categories = "scripting",
     .since = "7.0.0",
     .complexity = kByCodeSize,
     .summary = "Describes the libraries and their functions",
     .syntax = "[LIBRARYNAME <library-name-pattern:string>] [WITHCODE]",
     .join = Join::kFirstShard,
     .tips = "nondeterministic_output_order"},
    {.name = "dump",
     .arity = 2,
     .flags = kScripting | kNoscript,
     .run = function_dump,
     .categories = "scripting",
     .since = "7.0.0",
     .complexity = kByCodeSize,
     .summary = "Returns all libraries as one payload",
     .join = Join::kFirstShard},
    {.name = "stats",
     .arity = 2,
     .flags = kScripting | kAllowBusy | kNoscript,
     .run = function_stats,
     .categories = "scripting",
     .since = "7.0.0",
     .complexity = "O(1)",
     .summary = "Counts libraries and functions, and shows a long-running function",
     .join = Join::kFirstShard,
     .tips = "nondeterministic_output request_policy:all_shards response_policy:special"},
    {.name = "kill",
     .arity = 2,
     .flags = kAllowBusy | kNoscript,
     .run = kill_busy_scripts,
     .categories = "scripting",
     .since = "7.0.0",
     .complexity = "O(1)",
     .summary = "Stops long-running scripts and functions, and discards their writes",
     .join = Join::kAnySuccess,
     .tips = "request_policy:all_shards response_policy:one_succeeded"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = function_help,
     .categories = "scripting",
     .since = "7.0.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
};

constexpr std::string_view kFcallSyntax = "<function:string> <numkeys:integer> [<key:key> …] [<arg:string> …]";

constexpr CommandSpec kCommands[] = {
    {.name = "fcall",
     .arity = -3,
     .flags = kWrite | kMayReplicate | kInvocationFlags,
     .traits = kInvokesScript | kNamesFunction,
     .keys = {.numkeys = 2},
     .scope = Scope::kShard,
     .run = fcall,
     .categories = "scripting",
     .key_use = "RW ACCESS UPDATE",
     .since = "7.0.0",
     .complexity = "that of the script",
     .summary = "Runs a function atomically",
     .syntax = kFcallSyntax},
    {.name = "fcall_ro",
     .arity = -3,
     .flags = kReadonly | kInvocationFlags,
     .traits = kInvokesScript | kNamesFunction,
     .keys = {.numkeys = 2},
     .scope = Scope::kShard,
     .run = fcall,
     .categories = "scripting",
     .key_use = "RO ACCESS",
     .since = "7.0.0",
     .complexity = "that of the script",
     .summary = "Runs a function that only reads",
     .syntax = kFcallSyntax},
    {.name = "function",
     .arity = -2,
     .since = "7.0.0",
     .complexity = "depends on the subcommand",
     .summary = "Manages libraries of functions",
     .subcommands = kSubcommands},
    {.name = "rdb.check",
     .arity = 3,
     .flags = kScripting | kAdmin | kNoscript | kNoMulti,
     .run = check_code,
     .group = "server",
     .since = "capstan",
     .complexity = kByCodeSize,
     .summary = "Internal to capstan-admin import: compiles a library or a script without storing it",
     .syntax = "(ALONE|MERGE|SCRIPT) <code:string>",
     .join = Join::kOk},
};

}  // namespace
}  // namespace scripting

CommandFamily function_commands() { return {scripting::kCommands, scripting::kDefaults}; }

}  // namespace capstan
