#include "server/scripting/redis_library.h"

#include <absl/container/inlined_vector.h>

#include <cmath>
#include <ctime>

#include "base/version.h"
#include "resp/number.h"
#include "server/process/log.h"
#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/readonly_table.h"
#include "server/scripting/lua/sandbox.h"
#include "server/scripting/reply_conversion.h"
#include "server/table/arity.h"
#include "server/table/reply_limit.h"

namespace capstan::scripting {
namespace {

using CommandWords = absl::InlinedVector<std::string_view, 16>;

RedisBinding& binding_of(lua_State* lua) {
  return *static_cast<RedisBinding*>(lua_touserdata(lua, lua_upvalueindex(1)));
}

CommandGateway& gateway_of(lua_State* lua) {
  CommandGateway* const gateway = binding_of(lua).gateway;
  expect(lua, gateway != nullptr, "commands cannot be used while a library is being loaded");
  return *gateway;
}

int return_field(lua_State* lua, const char* field, std::string_view text) {
  push_text(lua, text);
  wrap_in_table(lua, field);
  return 1;
}

// Lua's own conversion keeps only 14 digits. Unlike a reply, an argument has no negative zero, and a sign on NaN.
void push_argument_text(lua_State* lua, double number) {
  if (std::isnan(number) && std::signbit(number)) return push_text(lua, "-nan");
  char digits[resp::kMaxDoubleBytes];
  push_text(lua, {digits, resp::store_double(digits, number == 0 ? 0 : number)});
}

// Returns the error, or nothing.
std::string_view read_command(lua_State* lua, CommandWords& words) {
  const int count = lua_gettop(lua);
  if (count == 0) return "ERR Please specify at least one argument for this redis lib call";
  size_t bytes = 0;
  for (int i = 1; i <= count; ++i) {
    if (const int type = lua_type(lua, i); type == LUA_TNUMBER) {
      push_argument_text(lua, lua_tonumber(lua, i));
      lua_replace(lua, i);
    } else if (type != LUA_TSTRING) {
      return "ERR Lua redis lib command arguments must be strings or integers";
    }
    bytes += words.emplace_back(check_text(lua, i)).size();
  }
  Sandbox::of(lua).require_memory(lua, bytes);
  return {};
}

// Pushes the reply, and returns false if it is an error.
bool run_command(lua_State* lua) {
  CommandWords words;
  if (const std::string_view error = read_command(lua, words); !error.empty()) {
    return_field(lua, "err", error);
    return false;
  }
  Sandbox& sandbox = Sandbox::of(lua);
  CommandGateway& gateway = gateway_of(lua);
  MemoryMeter& meter = gateway.evaluation().memory();
  if (sandbox.allocated_bytes() >= MemoryRules::kFirstReportedBytes) meter.set_allocated(sandbox.allocated_bytes());
  std::string_view reply;
  const auto call = [&] { reply = gateway.call({words.data(), words.size()}, sandbox.max_reply_bytes()); };
  gateway.may_store_edits(words[0]) ? sandbox.run_discounted(call) : call();
  if (meter.is_stopped()) sandbox.stop_request(meter.error(), meter.is_postponed());
  if (reply.empty()) sandbox.interrupt();
  if (reply == kReplyOverLimit) sandbox.refuse_reply();
  sandbox.require_memory(lua, reply.size());
  lua_settop(lua, 0);
  push_reply(lua, reply);
  return reply[0] != '-';
}

int redis_call(lua_State* lua) { return run_command(lua) ? 1 : lua_error(lua); }

int redis_pcall(lua_State* lua) {
  run_command(lua);
  return 1;
}

int redis_acl_check_cmd(lua_State* lua) {
  CommandWords words;
  if (const std::string_view error = read_command(lua, words); !error.empty()) return raise_reply(lua, error);
  const CommandSpec* const spec = gateway_of(lua).find({words.data(), words.size()});
  expect(lua, spec != nullptr, "Invalid command passed to redis.acl_check_cmd()");
  expect(lua, arity_fits(*spec, words.size()), "Wrong number of args for redis.acl_check_cmd()");
  lua_pushboolean(lua, !gateway_of(lua).check_permissions(*spec, {words.data(), words.size()}));
  return 1;
}

constexpr std::string_view kNotOneString = "ERR wrong number or type of arguments";
bool has_one_string(lua_State* lua) { return lua_gettop(lua) == 1 && lua_type(lua, 1) == LUA_TSTRING; }

int redis_status_reply(lua_State* lua) {
  return has_one_string(lua) ? return_field(lua, "ok", check_text(lua, 1)) : return_field(lua, "err", kNotOneString);
}

// The first word is the error code, unless it is the only word.
int redis_error_reply(lua_State* lua) {
  if (!has_one_string(lua)) return return_field(lua, "err", kNotOneString);
  Sandbox::of(lua).before_allocating(lua, 2 * lua_objlen(lua, 1));
  std::string text = lua_tostring(lua, 1);
  if (text.starts_with('-')) text.erase(0, 1);
  text.erase(text.find_last_not_of("\r\n") + 1);
  return return_field(lua, "err", text.find(' ') == text.npos ? "ERR " + text : text);
}

int redis_sha1hex(lua_State* lua) {
  expect(lua, lua_gettop(lua) == 1, "wrong number of arguments");
  push_text(lua, sha1_hex(lua_isstring(lua, 1) ? check_text(lua, 1) : ""));
  return 1;
}

int redis_setresp(lua_State* lua) {
  expect(lua, lua_gettop(lua) == 1, "redis.setresp() requires one argument.");
  const lua_Integer version = lua_tointeger(lua, 1);
  expect(lua, version == 2 || version == 3, "RESP version must be 2 or 3.");
  gateway_of(lua).set_protocol(static_cast<resp::Protocol>(version));
  return 0;
}

int redis_log(lua_State* lua) {
  expect(lua, lua_gettop(lua) >= 2, "redis.log() requires two arguments or more.");
  expect(lua, lua_isnumber(lua, 1), "First argument must be a number (log level).");
  const lua_Integer level = lua_tointeger(lua, 1);
  expect(lua, level >= 0 && level <= 3, "Invalid debug level.");
  std::string line = "script:";
  for (int i = 2; i <= lua_gettop(lua) && line.size() < kMaxLogLineBytes; ++i) {
    if (lua_isstring(lua, i)) line.append(" ").append(check_text(lua, i).substr(0, kMaxLogLineBytes));
  }
  const auto write = [level, text = as_log_line(line)] {
    (level == 3 ? log_warning : level == 2 ? log_info : log_verbose)(text);
  };
  CommandGateway* const gateway = binding_of(lua).gateway;
  gateway != nullptr ? gateway->evaluation().reports().add(write) : write();
  return 0;
}

// Replicas must not diverge, so every write is replicated whatever the script asks for.
int redis_set_repl(lua_State* lua) {
  expect(lua, lua_gettop(lua) == 1, "redis.set_repl() requires two arguments.");
  expect(lua, (lua_tointeger(lua, 1) & ~3) == 0,
         "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
  return 0;
}

int redis_register_function(lua_State* lua) {
  Library* const library = binding_of(lua).loading;
  expect(lua, library != nullptr, "redis.register_function can only be called on FUNCTION LOAD command");
  register_function(lua, *library);
  return 0;
}

template <bool kValue>
int return_boolean(lua_State* lua) {
  lua_pushboolean(lua, kValue);
  return 1;
}

constexpr luaL_Reg kRedisFunctions[] = {
    {"call", redis_call},
    {"pcall", redis_pcall},
    {"acl_check_cmd", redis_acl_check_cmd},
    {"status_reply", redis_status_reply},
    {"error_reply", redis_error_reply},
    {"sha1hex", redis_sha1hex},
    {"setresp", redis_setresp},
    {"log", redis_log},
    {"set_repl", redis_set_repl},
    {"register_function", redis_register_function},
    {"replicate_commands", return_boolean<true>},
    // As in Redis outside a debugging session.
    {"breakpoint", return_boolean<false>},
    {"debug", [](lua_State*) { return 0; }},
};

static_assert(kRedisVersion == "7.4.0", "update REDIS_VERSION_NUM");
constexpr std::pair<const char*, int> kRedisConstants[] = {
    {"LOG_DEBUG", 0},
    {"LOG_VERBOSE", 1},
    {"LOG_NOTICE", 2},
    {"LOG_WARNING", 3},
    {"REPL_NONE", 0},
    {"REPL_AOF", 1},
    {"REPL_SLAVE", 2},
    {"REPL_REPLICA", 2},
    {"REPL_ALL", 3},
    {"REDIS_VERSION_NUM", 0x070400},
    {"VALKEY_VERSION_NUM", 0x070400},
};
constexpr std::pair<const char*, std::string_view> kRedisTexts[] = {
    {"REDIS_VERSION", kRedisVersion}, {"VALKEY_VERSION", kRedisVersion}, {"SERVER_NAME", "capstan"}};

// The processor time of the worker's thread, in seconds.
int os_clock(lua_State* lua) {
  timespec used{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
  lua_pushnumber(lua, static_cast<double>(used.tv_sec) + static_cast<double>(used.tv_nsec) / 1e9);
  return 1;
}

// The sandbox itself has no clock, because a resolver must give the same result on every replica.
void open_os(lua_State* lua) {
  lua_pushcfunction(lua, os_clock);
  wrap_in_table(lua, "clock");
  make_readonly(lua);
  Sandbox::of(lua).set_global(lua, "os");
}

}  // namespace

void open_redis(lua_State* lua, RedisBinding& binding) {
  open_os(lua);
  lua_newtable(lua);
  for (const auto& [name, function] : kRedisFunctions) {
    lua_pushlightuserdata(lua, &binding);
    lua_pushcclosure(lua, function, 1);
    lua_setfield(lua, -2, name);
  }
  for (const auto& [name, value] : kRedisConstants) {
    lua_pushinteger(lua, value);
    lua_setfield(lua, -2, name);
  }
  for (const auto& [name, text] : kRedisTexts) {
    push_text(lua, text);
    lua_setfield(lua, -2, name);
  }
  make_readonly(lua);
  lua_pushvalue(lua, -1);
  Sandbox::of(lua).set_global(lua, "redis");
  Sandbox::of(lua).set_global(lua, "server");  // Valkey's name for it
}

}  // namespace capstan::scripting
