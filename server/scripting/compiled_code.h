// Scripts and function libraries as one sandbox has compiled them.
#pragma once

#include <lua.hpp>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "server/scripting/function_calls.h"
#include "server/scripting/script_source.h"

namespace capstan::scripting {

// What a function can do to its library's local variables (library_variables.h).
enum class VariableUse : uint8_t {
  kSaved,      // it may change them, so each call takes a checkpoint
  kConstant,   // it reaches nothing that can change
  kUnsavable,  // it has reached a coroutine, or too many values for a checkpoint
};

// An EVAL script, or a function of a library.
struct Callable {
  std::string name;           // of a script: its SHA-1
  int reference = LUA_NOREF;  // in the registry
  bool is_function = false;
  std::optional<ScriptFlags> flags;  // nullopt: a script without a shebang line
  std::optional<std::string> description;
  mutable VariableUse variables = VariableUse::kSaved;  // as of the last call
};

struct Library {
  std::string name;
  std::string sha;
  std::map<std::string, Callable> functions;  // by name in lower case
  bool assigns_upvalues = true;
  std::shared_ptr<VariableOrders> orders = std::make_shared<VariableOrders>();
};

// redis.register_function: reads its arguments from the stack, and raises an error if they are invalid.
void register_function(lua_State* lua, Library& library);

}  // namespace capstan::scripting
