#include "server/scripting/lua_resolver.h"

#include <exception>
#include <map>
#include <memory>
#include <vector>

#include "resp/number.h"
#include "server/eval/memory_meter.h"
#include "server/process/log.h"
#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/sandbox.h"

namespace capstan {
namespace scripting {
namespace {

// The count of polls stops a loop at the same point on every replica. The time is for slow single operations.
constexpr uint64_t kResolverPolls = 200'000;
constexpr int64_t kResolverTimeMs = 1000;
constexpr size_t kResolverMemoryBytes = 128 << 20;
constexpr size_t kResolverRetainedBytes = 1 << 20;

// Separate from the scripts' sandbox, because a redis.call may meet a conflict.
class ResolverSandbox {
 public:
  ResolverSandbox() {
    rules_.on_growth = [this](const MemoryNeed& need) {
      return command_has_room(need) ? HasRoom::kNow : HasRoom::kLater;
    };
  }

  // Calls `use` with the compiled script on the stack.
  Result<> with_script(const std::string& source, absl::FunctionRef<void(lua_State*)> use) {
    watcher_ = static_cast<MemoryWatcher*>(resp::growth_watcher);
    sandbox_.set_limits({.deadline_ms = coarse_ms() + kResolverTimeMs,
                         .memory_bytes = kResolverMemoryBytes,
                         .polls = kResolverPolls,
                         .memory_rules = &rules_,
                         .can_postpone = true,
                         .retained_bytes = kResolverRetainedBytes});
    sandbox_.seed_random(0);
    return sandbox_.protect([&](lua_State* lua) {
      auto found = compiled_.find(source);
      if (found == compiled_.end()) {
        if (!sandbox_.compile(lua, source, "@resolver")) raise_reply(lua, check_text(lua, -1));
        found = compiled_.emplace(source, luaL_ref(lua, LUA_REGISTRYINDEX)).first;
      }
      lua_rawgeti(lua, LUA_REGISTRYINDEX, found->second);
      use(lua);
    });
  }
  bool prepare_for_reuse() { return sandbox_.prepare_for_reuse(); }

  size_t used_bytes() const { return sandbox_.used_bytes(); }
  // What the command's MemoryWatcher has thrown in order to end the command, if anything.
  std::exception_ptr take_interruption() { return std::exchange(interruption_, nullptr); }

 private:
  // The script's memory is part of the command that has met the conflict. Lua would catch the watcher's exception.
  bool command_has_room(const MemoryNeed& need) try {
    if (watcher_ != nullptr) watcher_->check({.bytes = need.bytes - sandbox_.allocated_bytes()}, 0);
    return true;
  } catch (...) {
    interruption_ = std::current_exception();
    return false;
  }

  MemoryRules rules_;
  MemoryWatcher* watcher_ = nullptr;
  std::exception_ptr interruption_;
  Sandbox sandbox_;
  std::map<std::string, int> compiled_;
};

thread_local std::unique_ptr<ResolverSandbox> resolver_sandbox;

std::string call_resolver(lua_State* lua, std::string_view key, std::span<const Sibling> siblings) {
  std::vector<std::string_view> values;
  for (const Sibling& sibling : siblings) values.push_back(sibling.value);
  push_list(lua, {&key, 1});
  push_list(lua, values);
  Sandbox::of(lua).set_keys_and_argv(lua);
  lua_call(lua, 0, 1);
  expect(lua, lua_isstring(lua, -1), "it returned neither a string nor a number");
  return lua_type(lua, -1) == LUA_TNUMBER ? resp::format_double(lua_tonumber(lua, -1))
                                          : std::string(check_text(lua, -1));
}

// At most once a second per thread.
void log_resolver_failure(std::string_view error) {
  thread_local int64_t next_ms = 0;
  if (coarse_ms() < next_ms) return;
  next_ms = coarse_ms() + 1000;
  log_warning("a lua resolver failed: " + as_log_line(error));
}

}  // namespace
}  // namespace scripting

Result<> check_lua_resolver(std::string_view source) {
  return scripting::ResolverSandbox().with_script(std::string(source), [](lua_State*) {});
}

std::optional<std::string> run_lua_resolver(const std::string& source, std::string_view key,
                                            std::span<const Sibling> siblings) {
  std::unique_ptr<scripting::ResolverSandbox>& sandbox = scripting::resolver_sandbox;
  if (!sandbox) sandbox = std::make_unique<scripting::ResolverSandbox>();
  std::optional<std::string> merged;
  const Result<> ran =
      sandbox->with_script(source, [&](lua_State* lua) { merged = scripting::call_resolver(lua, key, siblings); });
  const std::exception_ptr interruption = sandbox->take_interruption();
  if (!sandbox->prepare_for_reuse()) sandbox.reset();
  if (interruption) std::rethrow_exception(interruption);
  if (!ran) scripting::log_resolver_failure(ran.error().message);
  return merged;
}

size_t lua_resolver_bytes() { return scripting::resolver_sandbox ? scripting::resolver_sandbox->used_bytes() : 0; }

}  // namespace capstan
