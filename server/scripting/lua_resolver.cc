#include "server/scripting/lua_resolver.h"

#include <map>
#include <memory>
#include <vector>

#include "resp/number.h"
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

// Separate from the scripts' sandbox, because a redis.call may meet a conflict.
class ResolverSandbox {
 public:
  // Calls `use` with the compiled script on the stack.
  Result<> with_script(const std::string& source, absl::FunctionRef<void(lua_State*)> use) {
    sandbox_.set_limits({coarse_ms() + kResolverTimeMs, kResolverMemoryBytes, kResolverPolls});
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

 private:
  Sandbox sandbox_;
  std::map<std::string, int> compiled_;
};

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
  thread_local std::unique_ptr<scripting::ResolverSandbox> sandbox;
  if (!sandbox) sandbox = std::make_unique<scripting::ResolverSandbox>();
  std::optional<std::string> merged;
  const Result<> ran =
      sandbox->with_script(source, [&](lua_State* lua) { merged = scripting::call_resolver(lua, key, siblings); });
  if (!sandbox->prepare_for_reuse()) sandbox.reset();
  if (!ran) scripting::log_resolver_failure(ran.error().message);
  return merged;
}

}  // namespace capstan
