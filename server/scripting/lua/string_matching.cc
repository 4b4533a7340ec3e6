// string.find, match, gmatch and gsub on top of PatternMatcher.
#include <algorithm>
#include <cstring>
#include <string>

#include "server/scripting/lua/libraries.h"
#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/pattern.h"
#include "server/scripting/lua/sandbox.h"

namespace capstan::scripting {
namespace {

// The subject and the pattern, which are the first two arguments.
struct MatchArguments {
  explicit MatchArguments(lua_State* lua)
      : subject(check_text(lua, 1)),
        anchored(check_text(lua, 2).starts_with('^')),
        matcher(lua, subject, check_text(lua, 2).substr(anchored ? 1 : 0)) {}
  bool search(size_t from) { return matcher.search(from, anchored); }

  std::string_view subject;
  bool anchored;
  PatternMatcher matcher;
};

size_t start_offset(lua_State* lua) {
  const auto size = static_cast<lua_Integer>(lua_objlen(lua, 1));
  const lua_Integer start = luaL_optinteger(lua, 3, 1);
  return static_cast<size_t>(std::clamp<lua_Integer>(start < 0 ? size + start : start - 1, 0, size));
}

// An empty match must not be found again.
size_t next_offset(const PatternMatcher& matcher) { return std::max(matcher.end(), matcher.begin() + 1); }

int push_no_match(lua_State* lua) {
  lua_pushnil(lua);
  return 1;
}

int push_range(lua_State* lua, size_t begin, size_t size) {
  lua_pushinteger(lua, static_cast<lua_Integer>(begin + 1));
  lua_pushinteger(lua, static_cast<lua_Integer>(begin + size));
  return 2;
}

int string_find(lua_State* lua) {
  const std::string_view subject = check_text(lua, 1);
  const std::string_view pattern = check_text(lua, 2);
  const size_t from = start_offset(lua);
  if (lua_toboolean(lua, 4) || std::strpbrk(pattern.data(), "^$*+?.([%-") == nullptr) {
    const void* const found = memmem(subject.data() + from, subject.size() - from, pattern.data(), pattern.size());
    if (found == nullptr) return push_no_match(lua);
    return push_range(lua, static_cast<const char*>(found) - subject.data(), pattern.size());
  }
  MatchArguments match(lua);
  if (!match.search(from)) return push_no_match(lua);
  push_range(lua, match.matcher.begin(), match.matcher.matched().size());
  return 2 + (match.matcher.has_captures() ? match.matcher.push_captures() : 0);
}

int string_match(lua_State* lua) {
  MatchArguments match(lua);
  return match.search(start_offset(lua)) ? match.matcher.push_captures() : push_no_match(lua);
}

// Upvalues: subject, pattern, offset.
int next_match(lua_State* lua) {
  PatternMatcher matcher(lua, check_text(lua, lua_upvalueindex(1)), check_text(lua, lua_upvalueindex(2)));
  if (!matcher.search(lua_tointeger(lua, lua_upvalueindex(3)), false)) return 0;
  lua_pushinteger(lua, static_cast<lua_Integer>(next_offset(matcher)));
  lua_replace(lua, lua_upvalueindex(3));
  return matcher.push_captures();
}

int string_gmatch(lua_State* lua) {
  for (const int argument : {1, 2}) check_text(lua, argument);
  lua_settop(lua, 2);
  lua_pushinteger(lua, 0);
  lua_pushcclosure(lua, next_match, 3);
  return 1;
}

void expand_template(lua_State* lua, const PatternMatcher& matcher, std::string& out) {
  for (std::string_view rest = check_text(lua, 3); !rest.empty();) {
    Sandbox::append(lua, out, rest.substr(0, rest.find('%')));
    rest.remove_prefix(std::min(rest.find('%'), rest.size()));
    if (rest.empty()) return;
    const char escaped = rest.size() > 1 ? rest[1] : '\0';
    rest.remove_prefix(std::min<size_t>(rest.size(), 2));
    if (escaped == '0') {
      Sandbox::append(lua, out, matcher.matched());
    } else if (escaped >= '1' && escaped <= '9') {
      matcher.push_capture(escaped - '1');
      Sandbox::append(lua, out, check_text(lua, -1));
      lua_pop(lua, 1);
    } else {
      out += escaped;
    }
    Sandbox::of(lua).require_memory(lua, out.size());
  }
}

void append_replacement(lua_State* lua, const PatternMatcher& matcher, std::string& out) {
  if (lua_isstring(lua, 3)) return expand_template(lua, matcher, out);
  if (lua_istable(lua, 3)) {
    matcher.push_capture(0);
    lua_gettable(lua, 3);
  } else {
    lua_pushvalue(lua, 3);
    lua_call(lua, matcher.push_captures(), 1);
  }
  const bool replaces = lua_toboolean(lua, -1);
  if (replaces && !lua_isstring(lua, -1)) luaL_error(lua, "invalid replacement value (a %s)", luaL_typename(lua, -1));
  Sandbox::append(lua, out, replaces ? check_text(lua, -1) : matcher.matched());
  lua_pop(lua, 1);
}

int string_gsub(lua_State* lua) {
  MatchArguments match(lua);
  const int most = std::min(luaL_optint(lua, 4, INT32_MAX), match.anchored ? 1 : INT32_MAX);
  const bool usable = lua_isstring(lua, 3) || lua_istable(lua, 3) || lua_isfunction(lua, 3);
  luaL_argcheck(lua, usable, 3, "string/function/table expected");
  std::string out;
  size_t copied = 0;
  int count = 0;
  for (size_t from = 0; count < most && match.search(from); from = next_offset(match.matcher), ++count) {
    Sandbox::append(lua, out, match.subject.substr(copied, match.matcher.begin() - copied));
    append_replacement(lua, match.matcher, out);
    copied = match.matcher.end();
    Sandbox::of(lua).require_memory(lua, out.size());
  }
  Sandbox::append(lua, out, match.subject.substr(copied));
  push_text(lua, out);
  lua_pushinteger(lua, count);
  return 2;
}

}  // namespace

void open_string_matching(lua_State* lua) {
  static constexpr luaL_Reg kFunctions[] = {{"find", string_find},     {"match", string_match},
                                            {"gmatch", string_gmatch}, {"gfind", string_gmatch},
                                            {"gsub", string_gsub},     {}};
  luaL_register(lua, "string", kFunctions);
}

}  // namespace capstan::scripting
