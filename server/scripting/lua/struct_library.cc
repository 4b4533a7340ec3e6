// The struct library, which Debian does not package. Sizes and the default byte order are those of x86-64.
#include <algorithm>
#include <bit>
#include <charconv>
#include <optional>
#include <string>

#include "server/scripting/lua/binary_integers.h"
#include "server/scripting/lua/libraries.h"
#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/sandbox.h"

namespace capstan::scripting {
namespace {

struct StructField {
  char code;
  size_t size;  // 0 for s and c0
  size_t padding;
  ByteOrder order;
};

// Reads the format string, which is the first argument.
class StructFormat {
 public:
  explicit StructFormat(lua_State* lua) : lua_(lua), rest_(luaL_checkstring(lua, 1)) {}

  // `offset`: where the previous field ended.
  std::optional<StructField> next(size_t offset) {
    while (!rest_.empty()) {
      Sandbox::of(lua_).poll(lua_);
      const char code = rest_[0];
      rest_.remove_prefix(1);
      if (code == '<' || code == '>') {
        order_ = code == '<' ? ByteOrder::kLittle : ByteOrder::kBig;
      } else if (code == '!') {
        alignment_ = take_count(8);
        if (!std::has_single_bit(alignment_))
          luaL_error(lua_, "alignment %d is not a power of 2", static_cast<int>(alignment_));
      } else if (code != ' ') {
        const size_t size = take_size(code);
        const size_t unit = size == 0 || code == 'c' ? 1 : std::min(size, alignment_);
        return StructField{code, size, (unit - offset % unit) % unit, order_};
      }
    }
    return std::nullopt;
  }

 private:
  size_t take_count(uint32_t count) {
    const auto [end, error] = std::from_chars(rest_.data(), rest_.data() + rest_.size(), count);
    if (error == std::errc::result_out_of_range || count > INT32_MAX) luaL_error(lua_, "integral size overflow");
    rest_.remove_prefix(end - rest_.data());
    return count;
  }

  size_t take_size(char code) {
    static constexpr std::string_view kFixedCodes = "sxbBhHflLTd";
    static constexpr size_t kFixedSizes[] = {0, 1, 1, 1, 2, 2, 4, 8, 8, 8, 8};
    if (const size_t index = kFixedCodes.find(code); index != kFixedCodes.npos) return kFixedSizes[index];
    if (code == 'c') return take_count(1);
    if (code != 'i' && code != 'I') luaL_argerror(lua_, 1, lua_pushfstring(lua_, "invalid format option '%c'", code));
    const size_t size = take_count(4);
    if (size > 32) luaL_error(lua_, "integral size %d is larger than limit of 32", static_cast<int>(size));
    return size;
  }

  lua_State* const lua_;
  std::string_view rest_;
  ByteOrder order_ = ByteOrder::kLittle;
  size_t alignment_ = 1;
};

uint64_t bits_of_field(char code, double number) {
  if (code == 'f') return std::bit_cast<uint32_t>(static_cast<float>(number));
  if (code == 'd') return std::bit_cast<uint64_t>(number);
  return number >= 0 && number < 0x1p64 ? static_cast<uint64_t>(number)
                                        : static_cast<uint64_t>(truncate_number(number));
}

double number_of_field(const StructField& field, std::string_view bytes) {
  const uint64_t bits = read_unsigned(bytes, field.order);
  if (field.code == 'f') return std::bit_cast<float>(static_cast<uint32_t>(bits));
  if (field.code == 'd') return std::bit_cast<double>(bits);
  const bool is_signed = field.code >= 'a';
  return is_signed ? static_cast<double>(read_signed(bytes, field.order)) : static_cast<double>(bits);
}

int struct_pack(lua_State* lua) {
  StructFormat format(lua);
  lua_pushnil(lua);  // Redis reports a missing argument as nil
  std::string out;
  int argument = 1;
  while (const std::optional<StructField> field = format.next(out.size())) {
    out.append(field->padding, '\0');
    if (field->code == 'c' || field->code == 's') {
      const std::string_view text = check_text(lua, ++argument);
      luaL_argcheck(lua, text.size() >= field->size, argument + 1, "string too short");
      Sandbox::append(lua, out, field->size == 0 ? text : text.substr(0, field->size));
    } else if (field->code != 'x') {
      append_integer(out, bits_of_field(field->code, luaL_checknumber(lua, ++argument)), field->size, field->order);
    }
    if (field->code == 'x' || field->code == 's') out += '\0';
    Sandbox::of(lua).require_memory(lua, out.size());
  }
  push_text(lua, out);
  return 1;
}

// The size of c0 is the previous result, which it replaces.
size_t size_in_data(lua_State* lua, const StructField& field, std::string_view data, bool has_results) {
  if (field.code == 's') {
    if (!data.contains('\0')) luaL_error(lua, "unfinished string in data");
    return data.find('\0') + 1;
  }
  if (field.code != 'c' || field.size != 0) return field.size;
  if (!has_results || !lua_isnumber(lua, -1)) luaL_error(lua, "format 'c0' needs a previous size");
  const auto size = static_cast<size_t>(truncate_number(lua_tonumber(lua, -1)));
  lua_pop(lua, 1);
  return size;
}

int struct_unpack(lua_State* lua) {
  StructFormat format(lua);
  const std::string_view data = check_text(lua, 2);
  const lua_Integer start = luaL_optinteger(lua, 3, 1);
  luaL_argcheck(lua, start > 0, 3, "offset must be 1 or greater");
  const int arguments = lua_gettop(lua);
  auto offset = static_cast<size_t>(start - 1);
  while (const std::optional<StructField> field = format.next(offset)) {
    luaL_checkstack(lua, 4, "too many results");
    offset += field->padding;
    luaL_argcheck(lua, offset <= data.size(), 2, "data string too short");
    const size_t size = size_in_data(lua, *field, data.substr(offset), lua_gettop(lua) > arguments);
    luaL_argcheck(lua, size <= data.size() - offset, 2, "data string too short");
    if (field->code == 'c' || field->code == 's') {
      push_text(lua, data.substr(offset, field->code == 's' ? size - 1 : size));
    } else if (field->code != 'x') {
      lua_pushnumber(lua, number_of_field(*field, data.substr(offset, size)));
    }
    offset += size;
  }
  lua_pushnumber(lua, static_cast<double>(offset + 1));
  return lua_gettop(lua) - arguments;
}

int struct_size(lua_State* lua) {
  StructFormat format(lua);
  size_t size = 0;
  while (const std::optional<StructField> field = format.next(size)) {
    luaL_argcheck(lua, field->code != 's', 1, "option 's' has no fixed size");
    luaL_argcheck(lua, field->code != 'c' || field->size != 0, 1, "option 'c0' has no fixed size");
    size += field->padding + field->size;
  }
  lua_pushnumber(lua, static_cast<double>(size));
  return 1;
}

}  // namespace

void open_struct(lua_State* lua) {
  static constexpr luaL_Reg kFunctions[] = {
      {"pack", struct_pack}, {"unpack", struct_unpack}, {"size", struct_size}, {}};
  luaL_register(lua, "struct", kFunctions);
}

}  // namespace capstan::scripting
