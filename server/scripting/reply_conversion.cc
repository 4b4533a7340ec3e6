#include "server/scripting/reply_conversion.h"

#include <charconv>
#include <cstdlib>
#include <string>

#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/sandbox.h"

namespace capstan::scripting {
namespace {

class ReplyToLua {
 public:
  ReplyToLua(lua_State* lua, std::string_view reply) : lua_(lua), rest_(reply) {}

  void push_value() {
    const char type = rest_[0];
    const std::string_view line = take_line(rest_.find('\r')).substr(1);
    if (type == '_') return lua_pushnil(lua_);
    if (type == '#') return lua_pushboolean(lua_, line == "t");
    if (type == '+' || type == '-' || type == '(') {
      push_text(lua_, line);
      return wrap_in_table(lua_, type == '+' ? "ok" : type == '-' ? "err" : "big_number");
    }
    if (type == ',') {
      lua_pushnumber(lua_, std::strtod(std::string(line).c_str(), nullptr));
      return wrap_in_table(lua_, "double");
    }
    int64_t number = 0;
    std::from_chars(line.data(), line.data() + line.size(), number);
    if (type == ':') return lua_pushnumber(lua_, static_cast<double>(number));
    if (number < 0) return lua_pushboolean(lua_, 0);
    if (type == '$') return push_text(lua_, take_line(number));
    if (type == '=') return push_verbatim(take_line(number));
    CHECK(type == '*' || type == '%' || type == '~', "the commands of scripts have no other types of reply");
    luaL_checkstack(lua_, 8, "reply");
    type == '*' ? push_array(static_cast<int>(number)) : push_keyed(number, type == '%');
  }

 private:
  std::string_view take_line(size_t size) {
    const std::string_view line = rest_.substr(0, size);
    rest_.remove_prefix(size + 2);
    return line;
  }

  // `text` begins with a format of three letters and a colon.
  void push_verbatim(std::string_view text) {
    push_text(lua_, text.substr(4));
    wrap_in_table(lua_, "string");
    push_text(lua_, text.substr(0, 3));
    lua_setfield(lua_, -2, "format");
    wrap_in_table(lua_, "verbatim_string");
  }

  void push_array(int count) {
    lua_createtable(lua_, count, 0);
    for (int i = 1; i <= count; ++i) {
      push_value();
      lua_rawseti(lua_, -2, i);
    }
  }

  void push_keyed(int64_t count, bool is_map) {
    lua_newtable(lua_);
    for (int64_t i = 0; i < count; ++i) {
      push_value();
      is_map ? push_value() : lua_pushboolean(lua_, 1);
      lua_rawset(lua_, -3);
    }
    wrap_in_table(lua_, is_map ? "map" : "set");
  }

  lua_State* const lua_;
  std::string_view rest_;
};

// It uses raw access only, so no script code runs while a reply is half written.
class LuaToReply {
 public:
  LuaToReply(lua_State* lua, resp::Protocol script_protocol, resp::Writer& writer)
      : lua_(lua),
        has_booleans_(script_protocol == resp::Protocol::kResp3),
        writer_(writer),
        start_(writer.position()) {}

  void write_value(int index, int depth) {
    const int type = lua_type(lua_, index);
    require_room(type == LUA_TSTRING ? lua_objlen(lua_, index) : 0);
    switch (type) {
      case LUA_TSTRING:
        return writer_.bulk(check_text(lua_, index));
      case LUA_TNUMBER:
        return writer_.integer(truncate_number(lua_tonumber(lua_, index)));
      case LUA_TBOOLEAN:
        if (has_booleans_) return writer_.boolean(lua_toboolean(lua_, index));
        return lua_toboolean(lua_, index) ? writer_.integer(1) : writer_.null();
      case LUA_TTABLE: {
        if (depth == kMaxNesting || lua_checkstack(lua_, 6) == 0) raise_reply(lua_, "ERR reached lua stack limit");
        const int top = lua_gettop(lua_);
        write_table(index, depth + 1);
        return lua_settop(lua_, top);
      }
      default:
        return writer_.null();
    }
  }

 private:
  static constexpr size_t kRoomForHeaders = 64;

  // A buffer that grows is copied.
  void require_room(size_t bytes) {
    const size_t written = writer_.position() - start_;
    const bool grows = writer_.out().size() + bytes + kRoomForHeaders > writer_.out().capacity();
    Sandbox::of(lua_).require_memory(lua_, grows ? std::max(bytes, written) : 0, written);
  }

  // Pushes a field that is a string, and that is about to be written.
  bool push_text_field(int table, std::string_view name) {
    if (!push_field(lua_, table, name, LUA_TSTRING)) return false;
    require_room(lua_objlen(lua_, -1));
    return true;
  }

  void write_table(int table, int depth) {
    const int field = lua_gettop(lua_) + 1;
    if (push_text_field(table, "err")) return writer_.error(lua_tostring(lua_, field));
    if (push_text_field(table, "ok")) return writer_.simple(lua_tostring(lua_, field));
    if (push_field(lua_, table, "double", LUA_TNUMBER)) return writer_.real(lua_tonumber(lua_, field));
    if (push_text_field(table, "big_number")) return writer_.big_number(check_text(lua_, field));
    if (push_field(lua_, table, "verbatim_string", LUA_TTABLE) && push_field(lua_, field, "format", LUA_TSTRING) &&
        push_text_field(field, "string")) {
      std::string format(check_text(lua_, -2).substr(0, 3));
      format.resize(3, ' ');
      return writer_.verbatim(format, check_text(lua_, -1));
    }
    lua_settop(lua_, field - 1);
    if (push_field(lua_, table, "map", LUA_TTABLE)) return write_keyed(field, true, depth);
    if (push_field(lua_, table, "set", LUA_TTABLE)) return write_keyed(field, false, depth);
    write_array(table, depth);
  }

  // An array ends at its first nil.
  void write_array(int table, int depth) {
    int count = 0;
    for (lua_rawgeti(lua_, table, 1); !lua_isnil(lua_, -1); lua_rawgeti(lua_, table, ++count + 1)) lua_pop(lua_, 1);
    writer_.array(count);
    for (int i = 1; i <= count; ++i) {
      lua_pop(lua_, 1);
      lua_rawgeti(lua_, table, i);
      write_value(lua_gettop(lua_), depth);
    }
  }

  // `table` is the top of the stack.
  void write_keyed(int table, bool is_map, int depth) {
    size_t count = 0;
    for (lua_pushnil(lua_); lua_next(lua_, table) != 0; lua_pop(lua_, 1)) ++count;
    is_map ? writer_.map(count) : writer_.set(count);
    for (lua_pushnil(lua_); lua_next(lua_, table) != 0; lua_pop(lua_, 1)) {
      write_value(table + 1, depth);
      if (is_map) write_value(table + 2, depth);
    }
  }

  lua_State* const lua_;
  const bool has_booleans_;
  resp::Writer& writer_;
  const size_t start_;
};

}  // namespace

void push_reply(lua_State* lua, std::string_view reply) { ReplyToLua(lua, reply).push_value(); }

void pop_reply(lua_State* lua, resp::Protocol script_protocol, resp::Writer& writer) {
  LuaToReply(lua, script_protocol, writer).write_value(lua_gettop(lua), 0);
  lua_pop(lua, 1);
}

}  // namespace capstan::scripting
