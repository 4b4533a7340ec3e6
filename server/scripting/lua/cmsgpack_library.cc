// The cmsgpack library, which Debian does not package. It produces the same bytes as Redis' does.
#include <algorithm>
#include <bit>
#include <string>

#include "server/scripting/lua/binary_integers.h"
#include "server/scripting/lua/libraries.h"
#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/sandbox.h"

namespace capstan::scripting {
namespace {

// Type bytes. The wider forms of a type follow its narrowest one.
enum MsgpackTag : uint8_t {
  kFixMap = 0x80,
  kFixArray = 0x90,
  kFixString = 0xa0,
  kNil = 0xc0,
  kFalse = 0xc2,
  kTrue = 0xc3,
  kFloat32 = 0xca,
  kFloat64 = 0xcb,
  kUint8 = 0xcc,
  kInt8 = 0xd0,
  kString8 = 0xd9,
  kArray16 = 0xdc,
  kMap16 = 0xde,
  kNegativeFixInt = 0xe0,
};

class MsgpackEncoder {
 public:
  explicit MsgpackEncoder(lua_State* lua) : lua_(lua) {}
  std::string_view bytes() const { return out_; }

  void add_value(int index, int depth) {
    constexpr int kMaxDepth = 16;  // deeper tables become nil
    Sandbox::of(lua_).require_memory(lua_, out_.size());
    const int type = lua_type(lua_, index);
    if (type == LUA_TSTRING) return add_string(check_text(lua_, index));
    if (type == LUA_TNUMBER) return add_number(lua_tonumber(lua_, index));
    if (type == LUA_TBOOLEAN) return add(lua_toboolean(lua_, index) ? kTrue : kFalse);
    type == LUA_TTABLE&& depth < kMaxDepth ? add_table(index, depth + 1) : add(kNil);
  }

 private:
  void add(uint64_t tag, uint64_t value = 0, size_t size = 0) {
    out_ += static_cast<char>(tag);
    append_integer(out_, value, size, ByteOrder::kBig);
  }

  // Uses the narrowest form, from `size` bytes on, that has room for `magnitude`.
  void add_narrowest(uint64_t tag, size_t size, uint64_t value, uint64_t magnitude) {
    for (; size < 8 && magnitude >> (8 * size) != 0; size *= 2) ++tag;
    add(tag, value, size);
  }

  void add_string(std::string_view text) {
    text.size() < 32 ? add(kFixString + text.size()) : add_narrowest(kString8, 1, text.size(), text.size());
    Sandbox::append(lua_, out_, text);
  }

  void add_number(double number) {
    const int64_t integer = truncate_number(number);
    if (static_cast<double>(integer) != number) {
      const auto narrow = static_cast<float>(number);
      if (narrow == number) return add(kFloat32, std::bit_cast<uint32_t>(narrow), 4);
      return add(kFloat64, std::bit_cast<uint64_t>(number), 8);
    }
    const auto bits = static_cast<uint64_t>(integer);
    if (integer >= -32 && integer < 128) return add(bits);
    integer > 0 ? add_narrowest(kUint8, 1, bits, bits) : add_narrowest(kInt8, 1, bits, ~bits << 1);
  }

  void add_table(int table, int depth) {
    luaL_checkstack(lua_, 4, "cmsgpack.pack");
    size_t count = 0;
    size_t highest_index = 0;
    for (lua_pushnil(lua_); lua_next(lua_, table) != 0; lua_pop(lua_, 1), ++count) {
      const double key = lua_type(lua_, -2) == LUA_TNUMBER ? lua_tonumber(lua_, -2) : 0;
      const bool is_index = key >= 1 && static_cast<double>(truncate_number(key)) == key;
      highest_index = std::max(highest_index, is_index ? static_cast<size_t>(key) : SIZE_MAX);
    }
    if (highest_index == count) return add_array(table, count, depth);
    count < 16 ? add(kFixMap + count) : add_narrowest(kMap16, 2, count, count);
    for (lua_pushnil(lua_); lua_next(lua_, table) != 0; lua_pop(lua_, 1)) {
      add_value(lua_gettop(lua_) - 1, depth);
      add_value(lua_gettop(lua_), depth);
    }
  }

  void add_array(int table, size_t count, int depth) {
    count < 16 ? add(kFixArray + count) : add_narrowest(kArray16, 2, count, count);
    for (size_t i = 1; i <= count; ++i) {
      lua_rawgeti(lua_, table, static_cast<int>(i));
      add_value(lua_gettop(lua_), depth);
      lua_pop(lua_, 1);
    }
  }

  lua_State* const lua_;
  std::string out_;
};

class MsgpackDecoder {
 public:
  MsgpackDecoder(lua_State* lua, std::string_view bytes) : lua_(lua), rest_(bytes) {}
  size_t remaining() const { return rest_.size(); }

  void push_value(int depth) {
    if (depth > kMaxNesting) luaL_error(lua_, "Too many nested data structures in input.");
    luaL_checkstack(lua_, 4, "too many return values at once; use unpack_one or unpack_limit instead.");
    Sandbox::of(lua_).poll(lua_);
    const auto tag = static_cast<uint8_t>(take_unsigned(1));
    if (tag < kFixMap || tag >= kNegativeFixInt) return lua_pushinteger(lua_, static_cast<int8_t>(tag));
    if (tag < kFixArray) return push_table(tag - kFixMap, true, depth);
    if (tag < kFixString) return push_table(tag - kFixArray, false, depth);
    if (tag < kNil) return push_text(lua_, take(tag - kFixString));
    if (tag == kNil) return lua_pushnil(lua_);
    if (tag == kFalse || tag == kTrue) return lua_pushboolean(lua_, tag == kTrue);
    if (tag >= kMap16) return push_table(take_unsigned(2 << (tag - kMap16)), true, depth);
    if (tag >= kArray16) return push_table(take_unsigned(2 << (tag - kArray16)), false, depth);
    if (tag >= kString8) return push_text(lua_, take(take_unsigned(1 << (tag - kString8))));
    lua_pushnumber(lua_, take_number(tag));
  }

 private:
  std::string_view take(size_t size) {
    if (size > rest_.size()) luaL_error(lua_, "Missing bytes in input.");
    const std::string_view bytes = rest_.substr(0, size);
    rest_.remove_prefix(size);
    return bytes;
  }

  uint64_t take_unsigned(size_t size) { return read_unsigned(take(size), ByteOrder::kBig); }

  double take_number(uint8_t tag) {
    if (tag < kFloat32 || tag > kInt8 + 3) luaL_error(lua_, "Bad data format in input.");
    if (tag == kFloat32) return std::bit_cast<float>(static_cast<uint32_t>(take_unsigned(4)));
    if (tag == kFloat64) return std::bit_cast<double>(take_unsigned(8));
    if (tag < kInt8) return static_cast<double>(take_unsigned(1 << (tag - kUint8)));
    return static_cast<double>(read_signed(take(1 << (tag - kInt8)), ByteOrder::kBig));
  }

  void push_table(uint64_t count, bool has_keys, int depth) {
    lua_newtable(lua_);
    for (uint64_t i = 1; i <= count; ++i) {
      has_keys ? push_value(depth + 1) : lua_pushnumber(lua_, static_cast<double>(i));
      push_value(depth + 1);
      lua_rawset(lua_, -3);
    }
  }

  lua_State* const lua_;
  std::string_view rest_;
};

int msgpack_pack(lua_State* lua) {
  luaL_argcheck(lua, lua_gettop(lua) > 0, 0, "MessagePack pack needs input.");
  MsgpackEncoder encoder(lua);
  for (int i = 1; i <= lua_gettop(lua); ++i) encoder.add_value(i, 0);
  push_text(lua, encoder.bytes());
  return 1;
}

// With a limit or an offset, the next offset precedes the values; it is -1 at the end of the input.
int unpack_values(lua_State* lua, int limit, int offset) {
  const std::string_view input = check_text(lua, 1);
  const auto size = static_cast<int>(input.size());
  if (offset < 0 || limit < 0) {
    return luaL_error(lua, "Invalid request to unpack with offset of %d and limit of %d.", offset, limit);
  }
  if (offset > size) return luaL_error(lua, "Start offset %d greater than input length %d.", offset, size);
  const bool all = limit == 0 && offset == 0;
  MsgpackDecoder decoder(lua, input.substr(offset));
  int count = 0;
  for (; decoder.remaining() > 0 && (all || count < limit); ++count) decoder.push_value(0);
  if (all) return count;
  lua_pushinteger(lua, decoder.remaining() == 0 ? -1 : size - static_cast<int>(decoder.remaining()));
  lua_insert(lua, -count - 1);
  return count + 1;
}

}  // namespace

void open_cmsgpack(lua_State* lua) {
  static constexpr luaL_Reg kFunctions[] = {
      {"pack", msgpack_pack},
      {"unpack", [](lua_State* l) { return unpack_values(l, 0, 0); }},
      {"unpack_one", [](lua_State* l) { return unpack_values(l, 1, luaL_optint(l, 2, 0)); }},
      {"unpack_limit", [](lua_State* l) { return unpack_values(l, luaL_checkint(l, 2), luaL_optint(l, 3, 0)); }},
      {}};
  luaL_register(lua, "cmsgpack", kFunctions);
}

}  // namespace capstan::scripting
