// Saves and restores the local variables of a function library: the upvalues that a function can reach, and the tables
// in them. A checkpoint is a Lua table with a shallow copy of each such closure and table.
// These functions run within Sandbox::protect().
#pragma once

#include <lua.hpp>

#include "server/scripting/compiled_code.h"
#include "server/scripting/function_calls.h"

namespace capstan::scripting {

// Whether the function on top of the stack, or one that is nested in it, assigns to an upvalue.
bool assigns_upvalues(lua_State* lua);

// Call it before the function runs. It restores the variables that an abandoned attempt has changed. If the function
// can change any, it then saves them and adds the call to `calls`.
void checkpoint_variables(lua_State* lua, const Library& library, const Callable& function, FunctionCalls& calls);

// Frees the library's functions and checkpoints.
void release_library(lua_State* lua, const Library& library);

}  // namespace capstan::scripting
