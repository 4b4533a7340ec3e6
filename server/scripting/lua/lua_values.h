// Helpers for moving values between C++ and the Lua stack.
#pragma once

#include <cstdint>
#include <lua.hpp>
#include <span>
#include <string>
#include <string_view>

namespace capstan::scripting {

// How deeply tables may nest in a reply, in JSON and in decoded MessagePack.
inline constexpr int kMaxNesting = 1000;

inline void push_text(lua_State* lua, std::string_view text) {
  lua_pushlstring(lua, text.empty() ? "" : text.data(), text.size());
}

// Raises an error unless the value is a string or a number. The view is valid while the value is on the stack.
inline std::string_view check_text(lua_State* lua, int index) {
  size_t size = 0;
  const char* const data = luaL_checklstring(lua, index, &size);
  return {data, size};
}

inline void push_list(lua_State* lua, std::span<const std::string_view> texts) {
  lua_createtable(lua, static_cast<int>(texts.size()), 0);
  int index = 0;
  for (const std::string_view text : texts) {
    push_text(lua, text);
    lua_rawseti(lua, -2, ++index);
  }
}

// Replaces the top value by {field = value}.
inline void wrap_in_table(lua_State* lua, const char* field) {
  lua_createtable(lua, 0, 1);
  lua_insert(lua, -2);
  lua_setfield(lua, -2, field);
}

// Pushes a field if it has that type, without metamethods. `table` is a positive index.
inline bool push_field(lua_State* lua, int table, std::string_view field, int type) {
  push_text(lua, field);
  lua_rawget(lua, table);
  if (lua_type(lua, -1) == type) return true;
  lua_pop(lua, 1);
  return false;
}

// Raises {err = message}, which becomes an error reply as it is.
inline int raise_reply(lua_State* lua, std::string_view message) {
  push_text(lua, message);
  wrap_in_table(lua, "err");
  return lua_error(lua);
}

inline void expect(lua_State* lua, bool condition, std::string_view otherwise) {
  if (!condition) raise_reply(lua, "ERR " + std::string(otherwise));
}

// Shortens a script's text for the log, and removes control characters.
inline constexpr size_t kMaxLogLineBytes = 1024;
inline std::string as_log_line(std::string_view text) {
  std::string line(text.substr(0, kMaxLogLineBytes));
  for (char& c : line) c = static_cast<unsigned char>(c) < ' ' ? ' ' : c;
  return line;
}

// Rounds towards zero. NaN and numbers out of range give INT64_MIN, as in Redis on x86-64.
inline int64_t truncate_number(double number) {
  return number >= -0x1p63 && number < 0x1p63 ? static_cast<int64_t>(number) : INT64_MIN;
}

}  // namespace capstan::scripting
