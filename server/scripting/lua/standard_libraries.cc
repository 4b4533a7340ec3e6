// Opens Lua's own libraries and LuaBitOp, removes what is unsafe, and puts guards in front of the rest.
#include <algorithm>
#include <cmath>
#include <string>

#include "server/scripting/lua/libraries.h"
#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/readonly_table.h"
#include "server/scripting/lua/sandbox.h"

extern "C" {
#include <lua-bitop.h>
}

namespace capstan::scripting {
namespace {

// A guard has the function that it replaces as its upvalue. A direct call keeps the position in error messages.
int call_original(lua_State* lua) { return lua_tocfunction(lua, lua_upvalueindex(1))(lua); }

int guard_raw_write(lua_State* lua) {
  check_writable(lua);
  return call_original(lua);
}

int guard_raw_read(lua_State* lua) {
  unwrap_readonly(lua);
  return call_original(lua);
}

// The original computes the number of results in an int (CVE-2025-46817).
int guard_unpack(lua_State* lua) {
  luaL_checktype(lua, 1, LUA_TTABLE);
  const int64_t first = luaL_optint(lua, 2, 1);
  const int64_t last = luaL_optint(lua, 3, static_cast<int>(lua_objlen(lua, 1)));
  if (first > last) return 0;
  const int count = static_cast<int>(std::min<int64_t>(last - first, LUAI_MAXCSTACK)) + 1;
  if (lua_checkstack(lua, count) == 0) return luaL_error(lua, "too many results to unpack");
  for (int64_t i = first; i <= last; ++i) lua_rawgeti(lua, 1, static_cast<int>(i));
  return count;
}

// The collector's settings would outlast the script (CVE-2024-46981).
int guard_collectgarbage(lua_State* lua) {
  static constexpr const char* kAllowed[] = {"collect", "count", "step", nullptr};
  luaL_checkoption(lua, 1, "collect", kAllowed);
  lua_settop(lua, 1);
  return call_original(lua);
}

// The original negates the width, which overflows for INT32_MIN (CVE-2024-31449).
int guard_tohex(lua_State* lua) {
  if (!lua_isnone(lua, 2)) {
    lua_pushinteger(lua, std::clamp<int64_t>(truncate_number(luaL_checknumber(lua, 2)), -8, 8));
    lua_replace(lua, 2);
  }
  return call_original(lua);
}

// The original copies byte by byte, and loops over an empty string without a chance to interrupt it.
int guard_rep(lua_State* lua) {
  const std::string_view text = check_text(lua, 1);
  const size_t size = text.size() * static_cast<size_t>(std::max(luaL_checkint(lua, 2), 0));
  Sandbox::of(lua).before_allocating(lua, 2 * size);
  std::string result(text.substr(0, size));
  result.reserve(size);
  while (result.size() < size) result.append(result, 0, size - result.size());
  push_text(lua, result);
  return 1;
}

// Moves the elements after `gap`, up to `last`, one place towards it. A table with holes can have a length of billions.
void shift_elements(lua_State* lua, int gap, int last) {
  for (const int step = last > gap ? 1 : -1; gap != last; gap += step) {
    if (gap % 1024 == 0) Sandbox::of(lua).poll(lua);
    lua_rawgeti(lua, 1, gap + step);
    lua_rawseti(lua, 1, gap);
  }
}

int length_of_writable(lua_State* lua) {
  luaL_checktype(lua, 1, LUA_TTABLE);
  check_writable(lua);
  return static_cast<int>(std::min<size_t>(lua_objlen(lua, 1), INT32_MAX - 1));
}

int guard_insert(lua_State* lua) {
  const int end = length_of_writable(lua) + 1;
  if (lua_gettop(lua) != 2 && lua_gettop(lua) != 3) return luaL_error(lua, "wrong number of arguments to 'insert'");
  const int position = lua_gettop(lua) == 3 ? luaL_checkint(lua, 2) : end;
  if (position < end) shift_elements(lua, end, position);
  lua_rawseti(lua, 1, position);
  return 0;
}

int guard_remove(lua_State* lua) {
  const int last = length_of_writable(lua);
  const int position = luaL_optint(lua, 2, last);
  if (position < 1 || position > last) return 0;
  lua_rawgeti(lua, 1, position);
  shift_elements(lua, position, last);
  lua_pushnil(lua);
  lua_rawseti(lua, 1, last);
  return 1;
}

// Calls of a comparison function poll the limits; the built-in comparison does not.
int guard_sort(lua_State* lua) {
  const lua_CFunction less = [](lua_State* state) {
    lua_pushboolean(state, lua_lessthan(state, 1, 2));
    return 1;
  };
  luaL_checktype(lua, 1, LUA_TTABLE);
  if (lua_isnoneornil(lua, 2)) {
    lua_settop(lua, 1);
    lua_pushcfunction(lua, less);
  }
  return call_original(lua);
}

// As in Redis, the error of a redis.call arrives as a string.
int guard_pcall(lua_State* lua) {
  const int results = call_original(lua);
  if (!lua_toboolean(lua, 1) && lua_istable(lua, 2) && push_field(lua, 2, "err", LUA_TSTRING)) lua_replace(lua, 2);
  return results;
}

int load_source(lua_State* lua, std::string_view source, const char* chunk_name) {
  if (Sandbox::of(lua).compile(lua, source, chunk_name)) return 1;
  lua_pushnil(lua);
  lua_insert(lua, -2);
  return 2;
}

int guard_loadstring(lua_State* lua) {
  const std::string_view source = check_text(lua, 1);
  return load_source(lua, source, luaL_optstring(lua, 2, source.data()));
}

// Reads all pieces first, so that no script code runs inside the parser (CVE-2025-49844).
int guard_load(lua_State* lua) {
  luaL_checktype(lua, 1, LUA_TFUNCTION);
  const char* const chunk_name = luaL_optstring(lua, 2, "=(load)");
  for (std::string source;; lua_pop(lua, 1)) {
    lua_pushvalue(lua, 1);
    lua_call(lua, 0, 1);
    if (!lua_isnil(lua, -1) && !lua_isstring(lua, -1)) return luaL_error(lua, "reader function must return a string");
    if (lua_objlen(lua, -1) == 0) return load_source(lua, source, chunk_name);
    Sandbox::append(lua, source, check_text(lua, -1));
    Sandbox::of(lua).require_memory(lua, source.size());
  }
}

// The originals share the C library's generator with all threads.
int guard_random(lua_State* lua) {
  const double fraction = static_cast<double>(Sandbox::of(lua).next_random() % INT32_MAX) / INT32_MAX;
  const int arguments = lua_gettop(lua);
  if (arguments > 2) return luaL_error(lua, "wrong number of arguments");
  const double low = arguments == 2 ? luaL_checkint(lua, 1) : 1;
  const double high = arguments > 0 ? luaL_checkint(lua, arguments) : 1;
  luaL_argcheck(lua, low <= high, arguments, "interval is empty");
  lua_pushnumber(lua, arguments == 0 ? fraction : low + std::floor(fraction * (high - low + 1)));
  return 1;
}

int guard_randomseed(lua_State* lua) {
  Sandbox::of(lua).seed_random(static_cast<uint32_t>(luaL_checkint(lua, 1)));
  return 0;
}

struct Guard {
  const char* library;
  const char* name;
  lua_CFunction function;
};

constexpr Guard kGuards[] = {
    {"_G", "collectgarbage", guard_collectgarbage},
    {"_G", "load", guard_load},
    {"_G", "loadstring", guard_loadstring},
    {"_G", "next", guard_raw_read},
    {"_G", "pcall", guard_pcall},
    {"_G", "rawget", guard_raw_read},
    {"_G", "rawset", guard_raw_write},
    {"_G", "setmetatable", guard_raw_write},
    {"_G", "unpack", guard_unpack},
    {"bit", "tohex", guard_tohex},
    {"math", "random", guard_random},
    {"math", "randomseed", guard_randomseed},
    {"string", "rep", guard_rep},
    {"table", "insert", guard_insert},
    {"table", "remove", guard_remove},
    {"table", "sort", guard_sort},
};

}  // namespace

// The libraries package, io, os and debug are never opened (CVE-2022-0543).
void open_standard_libraries(lua_State* lua) {
  for (const lua_CFunction open : {luaopen_base, luaopen_table, luaopen_string, luaopen_math, luaopen_bit}) {
    lua_pushcfunction(lua, open);
    lua_call(lua, 0, 0);
  }
  for (const char* name : {"dofile", "loadfile", "print", "getfenv", "setfenv", "newproxy"}) {
    lua_pushnil(lua);
    lua_setglobal(lua, name);
  }
  for (const Guard& guard : kGuards) {
    lua_getglobal(lua, guard.library);
    lua_getfield(lua, -1, guard.name);
    lua_pushcclosure(lua, guard.function, 1);
    lua_setfield(lua, -2, guard.name);
    lua_pop(lua, 1);
  }
  lua_getglobal(lua, "pairs");  // it returns its upvalue as the iterator
  lua_getglobal(lua, "next");
  lua_setupvalue(lua, -2, 1);
}

}  // namespace capstan::scripting
