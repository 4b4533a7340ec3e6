#include "server/scripting/lua/readonly_table.h"

#include "server/scripting/lua/lua_values.h"

namespace capstan::scripting {
namespace {

constexpr const char* kReadonlyMessage = "Attempt to modify a readonly table";

int reject_assignment(lua_State* lua) { return luaL_error(lua, "%s", kReadonlyMessage); }

}  // namespace

bool is_readonly(lua_State* lua, int index) {
  if (luaL_getmetafield(lua, index, "__newindex") == 0) return false;
  const bool proxy = lua_tocfunction(lua, -1) == reject_assignment;
  lua_pop(lua, 1);
  return proxy;
}

void make_readonly(lua_State* lua) {
  wrap_in_table(lua, "__index");
  lua_pushcfunction(lua, reject_assignment);
  lua_setfield(lua, -2, "__newindex");
  lua_pushboolean(lua, 0);
  lua_setfield(lua, -2, "__metatable");
  lua_newtable(lua);
  lua_insert(lua, -2);
  lua_setmetatable(lua, -2);
}

void check_writable(lua_State* lua) {
  if (!is_readonly(lua, 1)) return;
  lua_pushstring(lua, kReadonlyMessage);
  lua_error(lua);
}

void unwrap_readonly(lua_State* lua) {
  if (is_readonly(lua, 1) && luaL_getmetafield(lua, 1, "__index") != 0) lua_replace(lua, 1);
}

}  // namespace capstan::scripting
