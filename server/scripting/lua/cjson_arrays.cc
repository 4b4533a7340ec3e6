#include "server/scripting/lua/cjson_arrays.h"

#include <random>

#include "server/scripting/lua/lua_values.h"

namespace capstan::scripting {
namespace {

constexpr const char* kArrayMark = "__is_cjson_array";

// No script ever sees it, so no value contains it.
const std::string& json_placeholder() {
  static const std::string text = [] {
    std::random_device random;
    std::string digits;
    for (int i = 0; i < 4; ++i) digits += std::to_string(random());
    return digits;
  }();
  return text;
}

void mark_nested_arrays(lua_State* lua, int metatable) {
  if (!lua_istable(lua, -1)) return;
  luaL_checkstack(lua, 4, "cjson.decode");
  if (const size_t length = lua_objlen(lua, -1); length != 0) {
    lua_pushnil(lua);
    lua_rawseti(lua, -2, static_cast<int>(length));
    lua_pushvalue(lua, metatable);
    lua_setmetatable(lua, -2);
  }
  for (lua_pushnil(lua); lua_next(lua, -2) != 0; lua_pop(lua, 1)) mark_nested_arrays(lua, metatable);
}

}  // namespace

std::string pad_json_arrays(std::string_view text) {
  std::string padded;
  bool in_string = false;
  char previous = 0;  // other than white space
  for (size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (c == ']' && !in_string) padded += previous == '[' ? "0" : ",0";
    padded += c;
    if (c == '\\' && i + 1 < text.size()) padded += text[++i];
    if (c == '"') in_string = !in_string;
    if (c > ' ') previous = c;
  }
  return padded;
}

void mark_json_arrays(lua_State* lua) {
  lua_pushboolean(lua, 1);
  wrap_in_table(lua, kArrayMark);
  lua_insert(lua, -2);
  mark_nested_arrays(lua, lua_gettop(lua) - 1);
  lua_remove(lua, -2);
}

bool is_marked_json_array(lua_State* lua, int index) {
  if (luaL_getmetafield(lua, index, kArrayMark) == 0) return false;
  const bool marked = lua_toboolean(lua, -1) != 0;
  lua_pop(lua, 1);
  return marked;
}

// As in Redis, a marked array ends at its length, and its other keys are left out.
void fill_empty_json_arrays(lua_State* lua) {
  if (!lua_istable(lua, -1)) return;
  luaL_checkstack(lua, 6, "cjson.encode");
  const int original = lua_gettop(lua);
  const bool marked = is_marked_json_array(lua, original);
  const auto length = static_cast<lua_Number>(lua_objlen(lua, original));
  lua_newtable(lua);
  for (lua_pushnil(lua); lua_next(lua, original) != 0; lua_pop(lua, 1)) {
    const lua_Number index = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;
    if (marked && (index < 1 || index > length)) continue;
    lua_pushvalue(lua, -2);
    lua_pushvalue(lua, -2);
    fill_empty_json_arrays(lua);
    lua_rawset(lua, original + 1);
  }
  if (marked && length == 0) {
    lua_pushstring(lua, json_placeholder().c_str());
    lua_rawseti(lua, -2, 1);
  }
  lua_remove(lua, original);
}

// The encoder escapes NUL bytes, so the text is a C string.
void remove_json_placeholders(lua_State* lua) {
  luaL_gsub(lua, lua_tostring(lua, -1), ('"' + json_placeholder() + '"').c_str(), "");
  lua_remove(lua, -2);
}

}  // namespace capstan::scripting
