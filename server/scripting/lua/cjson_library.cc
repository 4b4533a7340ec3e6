// Lua CJSON behind size checks. It keeps buffer sizes in ints (CVE-2022-24834), allocates outside the sandbox's
// accounting, and exits the process when that fails. So the size of its work is established before it starts.
#include <algorithm>

#include "server/scripting/lua/cjson_arrays.h"
#include "server/scripting/lua/libraries.h"
#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/sandbox.h"

extern "C" {
#include <lua-cjson.h>
}

namespace capstan::scripting {
namespace {

// Escaping may multiply it by six, which still fits an int.
constexpr size_t kMaxJsonBytes = 64 << 20;

// Upvalue 1 of a guard is the library's configuration, where the original function expects it.
constexpr int kJsonOriginal = lua_upvalueindex(2);
constexpr int kJsonSparseSettings = lua_upvalueindex(3);
constexpr int kJsonArraySetting = lua_upvalueindex(4);
constexpr const char* kJsonArraySettingName = "decode_array_with_array_mt";

// Estimates the size of a value as JSON, and raises an error as soon as that is too large.
class JsonSize {
 public:
  explicit JsonSize(lua_State* lua) : lua_(lua) {}
  size_t bytes() const { return bytes_ + escape_bytes_; }
  bool has_marked_arrays() const { return has_marked_arrays_; }

  void add_value(int index, int depth) {
    constexpr size_t kScalarBytes = 24;
    lua_type(lua_, index) == LUA_TSTRING ? add_string(index) : add(kScalarBytes);
    if (lua_istable(lua_, index)) add_table(index, depth + 1);
  }

 private:
  void add(size_t more) {
    bytes_ += more;
    if (bytes_ > kMaxJsonBytes) luaL_error(lua_, "Cannot serialise, the JSON text would be too large");
  }

  // The escapes of a short text are not worth a pass over it.
  void add_string(int index) {
    constexpr size_t kShortTextBytes = 64 << 10;
    add(lua_objlen(lua_, index) + 3);
    if (bytes_ <= kShortTextBytes) return;
    size_t escape_bytes = 0;
    for (const char c : check_text(lua_, index)) {
      const bool is_short = c == '"' || c == '\\' || c == '/' || (c >= '\b' && c <= '\r' && c != '\v');
      escape_bytes += is_short ? 1 : static_cast<unsigned char>(c) < ' ' || c == '\x7f' ? 5 : 0;
    }
    escape_bytes_ += escape_bytes;
  }

  void add_table(int table, int depth) {
    if (depth > kMaxNesting) luaL_error(lua_, "Cannot serialise, excessive nesting (%d)", depth);
    luaL_checkstack(lua_, 6, "cjson.encode");
    Sandbox::of(lua_).poll(lua_);
    if (is_marked_json_array(lua_, table)) {
      constexpr size_t kPlaceholderBytes = 24;  // beyond a scalar
      add(kPlaceholderBytes);
      has_marked_arrays_ = true;
    }
    double entries = 0;
    double highest_index = 0;
    for (lua_pushnil(lua_); lua_next(lua_, table) != 0; lua_pop(lua_, 1), ++entries) {
      if (lua_type(lua_, -2) == LUA_TNUMBER) highest_index = std::max(highest_index, lua_tonumber(lua_, -2));
      if (lua_type(lua_, -2) == LUA_TSTRING) add_string(-2);
      add_value(lua_gettop(lua_), depth);
    }
    if (highest_index > entries) add_gaps(entries, std::min<double>(highest_index, INT32_MAX));
  }

  // The gaps of an array become nulls, as far as cjson.encode_sparse_array allows.
  void add_gaps(double entries, double length) {
    lua_pushvalue(lua_, kJsonSparseSettings);
    lua_call(lua_, 0, 3);
    const double ratio = lua_tonumber(lua_, -2);
    if (ratio > 0) length = std::min(length, std::max(entries * ratio, lua_tonumber(lua_, -1)));
    lua_pop(lua_, 3);
    add(static_cast<size_t>(length) * sizeof "null");
  }

  lua_State* const lua_;
  size_t bytes_ = 0;
  size_t escape_bytes_ = 0;
  bool has_marked_arrays_ = false;
};

int run_cjson(lua_State* lua, size_t memory_bytes) {
  Sandbox::of(lua).before_allocating(lua, memory_bytes);
  const Sandbox::Uninterrupted uninterrupted(Sandbox::of(lua));
  return lua_tocfunction(lua, kJsonOriginal)(lua);
}

int guard_json_encode(lua_State* lua) {
  luaL_argcheck(lua, lua_gettop(lua) == 1, 1, "expected 1 argument");
  JsonSize size(lua);
  size.add_value(1, 0);
  if (size.has_marked_arrays()) fill_empty_json_arrays(lua);
  run_cjson(lua, 2 * size.bytes());
  if (size.has_marked_arrays()) remove_json_placeholders(lua);
  return 1;
}

int guard_json_decode(lua_State* lua) {
  constexpr size_t kBytesPerValue = 64;
  constexpr size_t kMoreBytesPerObject = 48;
  luaL_argcheck(lua, lua_gettop(lua) == 1, 1, "expected 1 argument");
  const std::string_view text = check_text(lua, 1);
  luaL_argcheck(lua, text.size() <= kMaxJsonBytes, 1, "the JSON text is too large");
  const size_t values =
      std::count_if(text.begin(), text.end(), [](char c) { return c == ',' || c == '[' || c == ':'; });
  const size_t objects = std::count(text.begin(), text.end(), '{');
  const size_t memory_bytes = 2 * text.size() + kBytesPerValue * values + kMoreBytesPerObject * objects;
  run_cjson(lua, memory_bytes);  // errors name positions in the original text
  lua_getupvalue(lua, kJsonArraySetting, 1);
  const bool marks_arrays = lua_toboolean(lua, -1) != 0;
  lua_pop(lua, 1);
  if (!marks_arrays) return 1;
  Sandbox::of(lua).before_allocating(lua, 2 * text.size());
  push_text(lua, pad_json_arrays(text));
  lua_replace(lua, 1);
  lua_settop(lua, 1);
  run_cjson(lua, 2 * memory_bytes);
  mark_json_arrays(lua);
  return 1;
}

int json_array_setting(lua_State* lua) {
  const char* const kWords[] = {"off", "on", nullptr};
  luaL_argcheck(lua, lua_gettop(lua) <= 1, 2, "found too many arguments");
  if (!lua_isnoneornil(lua, 1)) {
    lua_pushboolean(lua, lua_isboolean(lua, 1) ? lua_toboolean(lua, 1) : luaL_checkoption(lua, 1, nullptr, kWords));
    lua_replace(lua, lua_upvalueindex(1));
  }
  lua_pushvalue(lua, lua_upvalueindex(1));
  return 1;
}

void guard_json_function(lua_State* lua, const char* name, lua_CFunction guard) {
  const int library = lua_gettop(lua);
  lua_getfield(lua, library, name);
  CHECK(lua_getupvalue(lua, -1, 1) != nullptr);
  lua_insert(lua, -2);
  lua_getfield(lua, library, "encode_sparse_array");
  lua_getfield(lua, library, kJsonArraySettingName);
  lua_pushcclosure(lua, guard, 4);
  lua_setfield(lua, library, name);
}

int new_cjson(lua_State* lua) {
  const Sandbox::Uninterrupted uninterrupted(Sandbox::of(lua));
  lua_pushcfunction(lua, luaopen_cjson);
  lua_call(lua, 0, 1);
  // A kept buffer would stay as large as the largest text.
  lua_getfield(lua, -1, "encode_keep_buffer");
  lua_pushboolean(lua, 0);
  lua_call(lua, 1, 0);
  // The setting changes no result, so scripts get that of an instance that never encodes.
  lua_pushcfunction(lua, luaopen_cjson);
  lua_call(lua, 0, 1);
  lua_getfield(lua, -1, "encode_keep_buffer");
  lua_setfield(lua, -3, "encode_keep_buffer");
  lua_pop(lua, 1);
  lua_pushboolean(lua, 0);
  lua_pushcclosure(lua, json_array_setting, 1);
  lua_setfield(lua, -2, kJsonArraySettingName);
  guard_json_function(lua, "encode", guard_json_encode);
  guard_json_function(lua, "decode", guard_json_decode);
  lua_pushcfunction(lua, new_cjson);
  lua_setfield(lua, -2, "new");
  return 1;
}

}  // namespace

void open_cjson(lua_State* lua) {
  new_cjson(lua);
  lua_setglobal(lua, "cjson");
}

}  // namespace capstan::scripting
