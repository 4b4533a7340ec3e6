// The table `redis` that scripts and functions use.
#pragma once

#include <lua.hpp>

#include "server/scripting/command_gateway.h"
#include "server/scripting/compiled_code.h"

namespace capstan::scripting {

// What the code that is running may do. At most one of the two is set.
struct RedisBinding {
  CommandGateway* gateway = nullptr;  // call commands
  Library* loading = nullptr;         // register functions
};

// `binding` outlives the Lua state.
void open_redis(lua_State* lua, RedisBinding& binding);

}  // namespace capstan::scripting
