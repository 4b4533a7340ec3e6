// Scripts and function libraries as one sandbox has compiled them.
#pragma once

#include <lua.hpp>
#include <map>
#include <optional>
#include <string>

#include "server/scripting/script_source.h"

namespace capstan::scripting {

// An EVAL script, or a function of a library.
struct Callable {
  std::string name;           // of a script: its SHA-1
  int reference = LUA_NOREF;  // in the registry
  bool is_function = false;
  std::optional<ScriptFlags> flags;  // nullopt: a script without a shebang line
  std::optional<std::string> description;
};

struct Library {
  std::string name;
  std::string sha;
  std::map<std::string, Callable> functions;  // by name in lower case
};

// redis.register_function: reads its arguments from the stack, and raises an error if they are invalid.
void register_function(lua_State* lua, Library& library);

}  // namespace capstan::scripting
