#include "server/scripting/interpreter.h"

#include <algorithm>

#include "formats/protocol/error_table.h"
#include "server/scripting/library_variables.h"
#include "server/scripting/lua/lua_values.h"
#include "server/scripting/reply_conversion.h"

namespace capstan::scripting {
namespace {

// Functions must not see the arguments of an earlier script.
void clear_script_arguments(lua_State* lua) {
  lua_pushnil(lua);
  lua_pushnil(lua);
  Sandbox::of(lua).set_keys_and_argv(lua);
}

}  // namespace

Interpreter::Interpreter(ScriptHost& host) : gateway_(host) {
  CHECK(sandbox_.protect([this](lua_State* lua) { open_redis(lua, binding_); }).ok());
}

// Replacing the interpreter is the quickest way to free a stopped script's memory, but it resets all variables.
bool Interpreter::prepare_for_reuse() {
  const auto has_variables = [](const auto& each) { return each.second.orders->calls > 0; };
  if (sandbox_.exceeded() != Exceeded::kNothing && std::ranges::any_of(libraries_, has_variables)) sandbox_.recover();
  return compilations_ < kMaxCompilations && sandbox_.prepare_for_reuse();
}

void Interpreter::reset_variables() {
  for (const auto& [sha, library] : libraries_) library.orders->must_reload |= library.orders->calls > 0;
}

// Returns a reference in the registry, which lasts as long as the sandbox.
Result<int> Interpreter::compile(std::string_view source, const char* chunk_name, std::string_view error_prefix) {
  ++compilations_;
  int reference = LUA_NOREF;
  const Result<> compiled = sandbox_.protect([&](lua_State* lua) {
    if (!sandbox_.compile(lua, without_shebang(source), chunk_name))
      raise_reply(lua, std::string(error_prefix).append(check_text(lua, -1)));
    reference = luaL_ref(lua, LUA_REGISTRYINDEX);
  });
  if (!compiled) return compiled.error();
  return reference;
}

Result<const Callable*> Interpreter::script(std::string_view sha, Source source) {
  const auto found = scripts_.find(absl::string_view(sha.data(), sha.size()));
  if (found != scripts_.end()) return &found->second;
  const std::string text(source());
  const Result<std::optional<ScriptFlags>> flags = parse_script_flags(text);
  if (!flags) return flags.error();
  const Result<int> reference = compile(text, "@user_script", "ERR Error compiling script (new function): ");
  if (!reference) return reference.error();
  return &(scripts_[std::string(sha)] = {.name = std::string(sha), .reference = *reference, .flags = *flags});
}

Result<const Library*> Interpreter::library(std::string_view sha, Source source) {
  const auto found = libraries_.find(absl::string_view(sha.data(), sha.size()));
  if (found != libraries_.end() && !found->second.orders->must_reload) return &found->second;
  return load_library(std::string(source()));
}

Result<const Library*> Interpreter::load_library(std::string_view source) {
  const Result<std::string> name = parse_library_name(source);
  if (!name) return name.error();
  const Result<int> reference = compile(source, "@user_function", "ERR Error compiling function: ");
  if (!reference) return reference.error();
  Library loaded{.name = *name, .sha = sha1_hex(source)};
  binding_ = {.loading = &loaded};
  const Result<> ran = sandbox_.protect([&](lua_State* lua) {
    clear_script_arguments(lua);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, *reference);
    luaL_unref(lua, LUA_REGISTRYINDEX, *reference);
    loaded.assigns_upvalues = assigns_upvalues(lua);
    lua_call(lua, 0, 0);
    if (const auto earlier = libraries_.find(loaded.sha); earlier != libraries_.end() && !loaded.functions.empty()) {
      const Sandbox::Uninterrupted uninterrupted(sandbox_);
      release_library(lua, earlier->second);
    }
  });
  binding_ = {};
  if (!ran) return script_error("Error registering functions: " + ran.error().message);
  if (loaded.functions.empty()) return script_error("No functions registered");
  Library& cached = libraries_[loaded.sha];
  return &(cached = std::move(loaded));
}

void Interpreter::run_function(const Library& library, const Callable& function, Call& call, size_t keys,
                               const ScriptShard& shard, FunctionCalls& calls) {
  run(function, call, keys, shard, [&](lua_State* lua) { checkpoint_variables(lua, library, function, calls); });
}

void Interpreter::run(const Callable& callable, Call& call, size_t keys, const ScriptShard& shard,
                      absl::FunctionRef<void(lua_State*)> prepare) {
  const bool command_writes = (call.spec->flags & kWrite) != 0;
  const bool script_writes = (callable.flags.value_or(0) & kNoWrites) == 0;
  if (callable.flags && script_writes && !command_writes)
    return call.reply().error("ERR Can not execute a script with write flag using *_ro command.");
  const bool allow_oom = (callable.flags.value_or(0) & kAllowOom) != 0;
  if (callable.flags && script_writes && !allow_oom && call.eval().out_of_memory())
    return call.reply().error(kOutOfMemoryError);
  if (callable.flags && script_writes && gateway_.lacks_min_replicas(shard.id))
    return call.reply().error(kNoReplicasError);
  gateway_.begin(call, callable.name, shard, command_writes && script_writes, allow_oom);
  binding_ = {.gateway = &gateway_};
  if (RandomDraws& random = call.eval().random(); random.is_seeded())
    sandbox_.seed_random(static_cast<uint32_t>(random.below(UINT32_MAX)));
  const size_t reply_start = call.reply().position();
  const Result<> ran = sandbox_.protect([&](lua_State* lua) {
    prepare(lua);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, callable.reference);
    push_list(lua, call.args.subspan(3, keys));
    push_list(lua, call.args.subspan(3 + keys));
    callable.is_function ? clear_script_arguments(lua) : sandbox_.set_keys_and_argv(lua);
    lua_call(lua, callable.is_function ? 2 : 0, 1);
    pop_reply(lua, gateway_.protocol(), call.reply());
  });
  binding_ = {};
  gateway_.end(sandbox_.exceeded() != Exceeded::kNothing);
  if (ran) return;
  const std::string& location = sandbox_.error_location();
  call.reply().out().truncate(reply_start);
  call.reply().error(ran.error().message +
                     (location.empty() ? "" : " script: " + callable.name + ", on " + location + "."));
}

}  // namespace capstan::scripting
