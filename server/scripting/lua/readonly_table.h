// Read-only tables. Stock Lua has none, so each is an empty proxy whose hidden metatable leads to the real table.
// Library functions that bypass metatables must use the two functions at the end.
#pragma once

#include <lua.hpp>

namespace capstan::scripting {

// Replaces the table on top of the stack by its proxy.
void make_readonly(lua_State* lua);
bool is_readonly(lua_State* lua, int index);

// Raises an error if the first argument is a proxy.
void check_writable(lua_State* lua);
// If the first argument is a proxy, replaces it by the real table, which the caller must not hand to a script.
void unwrap_readonly(lua_State* lua);

}  // namespace capstan::scripting
