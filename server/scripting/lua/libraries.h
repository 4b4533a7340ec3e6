// The libraries of every sandbox. Each function sets global variables, and may leave values on the stack.
#pragma once

#include <lua.hpp>

namespace capstan::scripting {

// The safe part of base, coroutine, table, string, math and bit.
void open_standard_libraries(lua_State* lua);
// Replaces string.find, match, gmatch and gsub by versions that the limits can interrupt.
void open_string_matching(lua_State* lua);
void open_cjson(lua_State* lua);
void open_cmsgpack(lua_State* lua);
void open_struct(lua_State* lua);

}  // namespace capstan::scripting
