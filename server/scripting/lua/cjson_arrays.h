// cjson.decode_array_with_array_mt, which Debian's Lua CJSON lacks: decoded arrays get a metatable, so that an empty
// one is encoded as [] and not as {}. The library is unchanged, and gets arrays with an extra element instead.
#pragma once

#include <string>
#include <string_view>

struct lua_State;

namespace capstan::scripting {

// --- decoding
// Appends an element to each array of a valid JSON text.
std::string pad_json_arrays(std::string_view text);
// Removes those elements from the decoded value on top of the stack, and sets the arrays' metatables.
void mark_json_arrays(lua_State* lua);

// --- encoding
bool is_marked_json_array(lua_State* lua, int index);
// Replaces the value on top of the stack with a copy in which empty marked arrays have a placeholder.
// Precondition: its nesting is bounded.
void fill_empty_json_arrays(lua_State* lua);
// Replaces the text on top of the stack with one that lacks the placeholders.
void remove_json_placeholders(lua_State* lua);

}  // namespace capstan::scripting
