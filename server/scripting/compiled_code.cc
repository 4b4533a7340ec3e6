#include "server/scripting/compiled_code.h"

#include "base/text.h"
#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/sandbox.h"

namespace capstan::scripting {
namespace {

// No flag and no name of an argument is longer.
std::string lower_case_word(lua_State* lua, int index) {
  constexpr size_t kMaxWordBytes = 64;
  return lower(check_text(lua, index).substr(0, kMaxWordBytes));
}

// The library keeps this text outside Lua. A name is kept twice.
std::string_view retained_text(lua_State* lua, int index) {
  const std::string_view text = check_text(lua, index);
  Sandbox::of(lua).retain(lua, 2 * text.size());
  return text;
}

ScriptFlags read_function_flags(lua_State* lua) {
  expect(lua, lua_istable(lua, -1),
         "flags argument to redis.register_function must be a table representing function flags");
  ScriptFlags flags = 0;
  for (size_t i = lua_objlen(lua, -1); i > 0; --i, lua_pop(lua, 1)) {
    lua_rawgeti(lua, -1, static_cast<int>(i));
    const ScriptFlags flag = lua_isstring(lua, -1) ? script_flag(lower_case_word(lua, -1)) : 0;
    expect(lua, flag != 0, "unknown flag given");
    flags |= flag;
  }
  return flags;
}

void read_named_arguments(lua_State* lua, Callable& function) {
  expect(lua, lua_istable(lua, 1),
         "calling redis.register_function with a single argument is only applicable to Lua table (representing named "
         "arguments).");
  std::optional<std::string> name;
  for (lua_pushnil(lua); lua_next(lua, 1) != 0; lua_settop(lua, 2)) {
    const std::string key = lua_type(lua, 2) == LUA_TSTRING ? lower_case_word(lua, 2) : "";
    if (key == "function_name" || key == "description") {
      expect(lua, lua_isstring(lua, 3), key + " argument given to redis.register_function must be a string");
      (key == "description" ? function.description : name) = retained_text(lua, 3);
    } else if (key == "callback") {
      expect(lua, lua_isfunction(lua, 3), "callback argument given to redis.register_function must be a function");
      function.reference = luaL_ref(lua, LUA_REGISTRYINDEX);
    } else {
      expect(lua, key == "flags", "unknown argument given to redis.register_function");
      function.flags = read_function_flags(lua);
    }
  }
  expect(lua, name.has_value(), "redis.register_function must get a function name argument");
  expect(lua, function.reference != LUA_NOREF, "redis.register_function must get a callback argument");
  function.name = std::move(*name);
}

}  // namespace

void register_function(lua_State* lua, Library& library) {
  Callable function{.is_function = true, .flags = 0};
  if (lua_gettop(lua) == 1) {
    read_named_arguments(lua, function);
  } else {
    expect(lua, lua_gettop(lua) == 2, "wrong number of arguments to redis.register_function");
    expect(lua, lua_isstring(lua, 1), "first argument to redis.register_function must be a string");
    expect(lua, lua_isfunction(lua, 2), "second argument to redis.register_function must be a function");
    function.name = retained_text(lua, 1);
    function.reference = luaL_ref(lua, LUA_REGISTRYINDEX);
  }
  if (const Result<> valid = check_name(function.name); !valid) raise_reply(lua, valid.error().message);
  Sandbox::of(lua).retain(lua, sizeof function);
  std::string key = lower(function.name);
  expect(lua, library.functions.emplace(std::move(key), std::move(function)).second,
         "Function already exists in the library");
}

}  // namespace capstan::scripting
