// Converts between RESP replies and Lua values by the rules of Redis. Both functions may raise a Lua error.
#pragma once

#include <lua.hpp>
#include <string_view>

#include "resp/writer.h"

namespace capstan::scripting {

// Pushes a well-formed reply of one of this server's commands.
void push_reply(lua_State* lua, std::string_view reply);

// Pops a value and writes it as one reply. `script_protocol` (redis.setresp) decides what booleans become.
void pop_reply(lua_State* lua, resp::Protocol script_protocol, resp::Writer& writer);

}  // namespace capstan::scripting
