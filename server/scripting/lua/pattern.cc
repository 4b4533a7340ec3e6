#include "server/scripting/lua/pattern.h"

#include <algorithm>
#include <cctype>

#include "server/scripting/lua/lua_values.h"
#include "server/scripting/lua/sandbox.h"

namespace capstan::scripting {
namespace {

constexpr size_t kMaxPatternBytes = 1 << 20;
constexpr size_t kMatchStepsPerPoll = 1024;

std::string_view take_front(std::string_view& rest, size_t size) {
  const std::string_view front = rest.substr(0, size);
  rest.remove_prefix(front.size());
  return front;
}

// Whether %name stands for the byte.
bool escape_contains(unsigned char name, unsigned char byte) {
  using Test = int (*)(int);
  static constexpr std::string_view kNames = "dswalupxcz";
  static constexpr Test kTests[] = {::isdigit, ::isspace, ::isalnum,  ::isalpha, ::islower,
                                    ::isupper, ::ispunct, ::isxdigit, ::iscntrl, [](int c) -> int { return c == 0; }};
  const size_t index = kNames.find(static_cast<char>(std::tolower(name)));
  if (index == kNames.npos) return name == byte;
  return (kTests[index](byte) != 0) == (std::islower(name) != 0);
}

// `set` includes its brackets.
bool set_contains(std::string_view set, unsigned char byte) {
  const auto at = [set](size_t i) { return static_cast<unsigned char>(set[i]); };
  const bool negated = set[1] == '^';
  bool found = false;
  for (size_t i = negated ? 2 : 1; i + 1 < set.size() && !found; ++i) {
    if (set[i] == '%') {
      found = escape_contains(at(++i), byte);
    } else if (set[i + 1] == '-' && i + 3 < set.size()) {
      found = at(i) <= byte && byte <= at(i + 2);
      i += 2;
    } else {
      found = at(i) == byte;
    }
  }
  return found != negated;
}

}  // namespace

// --- parsing

PatternMatcher::PatternMatcher(lua_State* lua, std::string_view subject, std::string_view pattern)
    : lua_(lua), subject_(subject) {
  if (pattern.size() > kMaxPatternBytes) luaL_error(lua, "pattern too complex");
  std::string_view rest = pattern.substr(0, pattern.find('\0'));
  while (!rest.empty() && (items_.empty() || items_.back().kind != Kind::kMalformed)) {
    if (items_.size() == items_.capacity()) Sandbox::of(lua).before_allocating(lua, items_.size() * sizeof(Item));
    items_.push_back(parse_item(rest));
  }
  items_.push_back({Kind::kMark});
}

PatternMatcher::Item PatternMatcher::parse_item(std::string_view& rest) {
  if (rest[0] == '(' || rest[0] == ')') return parse_parenthesis(take_front(rest, 1)[0]);
  if (rest == "$") return {Kind::kSubjectEnd, take_front(rest, 1)};
  if (rest[0] == '%' && rest.substr(1, 1).find_first_of("bf0123456789") == 0) return parse_escape(rest);
  Item item = parse_class(rest);
  if (rest.substr(0, 1).find_first_of("*+-?") == 0) item.repeat = take_front(rest, 1)[0];
  return item;
}

PatternMatcher::Item PatternMatcher::parse_parenthesis(char parenthesis) {
  if (parenthesis == '(') {
    if (captures_.size() == LUA_MAXCAPTURES) return {Kind::kMalformed, "too many captures"};
    captures_.push_back({.open = items_.size()});
    return {Kind::kMark};
  }
  const auto open = std::find_if(captures_.rbegin(), captures_.rend(), [](const Capture& c) { return c.close == 0; });
  if (open == captures_.rend()) return {Kind::kMalformed, "invalid pattern capture"};
  open->close = items_.size();
  return {Kind::kMark};
}

PatternMatcher::Item PatternMatcher::parse_escape(std::string_view& rest) const {
  const std::string_view name = take_front(rest, 2).substr(1);
  if (name == "b") {
    return rest.size() < 2 ? Item{Kind::kMalformed, "unbalanced pattern"} : Item{Kind::kBalance, take_front(rest, 2)};
  }
  if (name == "f") {
    if (!rest.starts_with('[')) return {Kind::kMalformed, "missing '[' after '%f' in pattern"};
    const Item set = parse_class(rest);
    return set.kind == Kind::kMalformed ? set : Item{Kind::kFrontier, set.text};
  }
  const auto index = static_cast<size_t>(name[0] - '1');
  if (index >= captures_.size() || captures_[index].close == 0) return {Kind::kMalformed, "invalid capture index"};
  return {Kind::kBackReference, name};
}

PatternMatcher::Item PatternMatcher::parse_class(std::string_view& rest) {
  if (rest == "%") return {Kind::kMalformed, "malformed pattern (ends with '%')"};
  if (rest[0] != '[') return {Kind::kClass, take_front(rest, rest[0] == '%' ? 2 : 1)};
  const size_t first = rest.starts_with("[^") ? 2 : 1;
  for (size_t i = first; i < rest.size(); i += rest[i] == '%' ? 2 : 1) {
    if (rest[i] == ']' && i > first) return {Kind::kClass, take_front(rest, i + 1)};
  }
  return {Kind::kMalformed, "malformed pattern (missing ']')"};
}

// --- matching

void PatternMatcher::count_work(size_t steps) {
  work_ += steps;
  if (work_ < kMatchStepsPerPoll) return;
  work_ = 0;
  Sandbox::of(lua_).poll(lua_);
}

bool PatternMatcher::search(size_t from, bool anchored) {
  for (size_t position = from; position <= subject_.size(); ++position) {
    if (match_at(position)) return true;
    if (anchored) break;
  }
  return false;
}

// An item ends where the next begins, so the items' positions are all the state that backtracking needs.
bool PatternMatcher::match_at(size_t position) {
  items_[0].position = position;
  for (size_t i = 0; i + 1 < items_.size(); ++i) {
    count_work(1 + items_[i].text.size());
    items_[i + 1].position = items_[i].position;
    if (match_item(items_[i], items_[i + 1].position)) continue;
    do {
      if (i == 0) return false;
    } while (!try_other_length(--i));
  }
  return true;
}

bool PatternMatcher::try_other_length(size_t index) {
  const Item& item = items_[index];
  size_t& item_end = items_[index + 1].position;
  if (item.repeat == '-') return accepts(item, item_end++);
  return item.repeat != 0 && item_end-- > item.position + (item.repeat == '+' ? 1 : 0);
}

bool PatternMatcher::accepts(const Item& item, size_t position) {
  if (position >= subject_.size()) return false;
  count_work(item.text.size());
  const char byte = subject_[position];
  if (item.text.size() == 1) return item.text[0] == '.' || item.text[0] == byte;
  return item.text[0] == '%' ? escape_contains(item.text[1], byte) : set_contains(item.text, byte);
}

// Advances `position` by the item's preferred length.
bool PatternMatcher::match_item(const Item& item, size_t& position) {
  switch (item.kind) {
    case Kind::kClass:
      if (item.repeat == '-') return true;
      if (!accepts(item, position)) return item.repeat == '*' || item.repeat == '?';
      ++position;
      while ((item.repeat == '*' || item.repeat == '+') && accepts(item, position)) ++position;
      return true;
    case Kind::kBalance:
      return match_balance(item, position);
    case Kind::kFrontier:
      return !set_contains(item.text, position == 0 ? 0 : subject_[position - 1]) &&
             set_contains(item.text, position == subject_.size() ? 0 : subject_[position]);
    case Kind::kBackReference: {
      const Capture& capture = captures_[item.text[0] - '1'];
      const std::string_view text = text_of(capture);
      count_work(text.size());
      position += text.size();
      return capture.close != capture.open + 1 && subject_.substr(item.position).starts_with(text);
    }
    case Kind::kSubjectEnd:
      return position == subject_.size();
    case Kind::kMalformed:
      return luaL_error(lua_, "%s", item.text.data()) != 0;
    case Kind::kMark:
      break;
  }
  return true;
}

bool PatternMatcher::match_balance(const Item& item, size_t& position) {
  if (!subject_.substr(position++).starts_with(item.text[0])) return false;
  int64_t depth = 1;
  for (; depth > 0 && position < subject_.size(); ++position) {
    depth += subject_[position] == item.text[1] ? -1 : subject_[position] == item.text[0] ? 1 : 0;
  }
  count_work(position - item.position);
  return depth == 0;
}

// --- captures

std::string_view PatternMatcher::text_of(const Capture& capture) const {
  const size_t from = items_[capture.open].position;
  return subject_.substr(from, items_[capture.close].position - from);
}

void PatternMatcher::push_capture(size_t index) const {
  if (index == 0 && captures_.empty()) return push_text(lua_, matched());
  if (index >= captures_.size()) luaL_error(lua_, "invalid capture index");
  const Capture& capture = captures_[index];
  if (capture.close == 0) luaL_error(lua_, "unfinished capture");
  if (capture.close != capture.open + 1) return push_text(lua_, text_of(capture));
  lua_pushinteger(lua_, static_cast<lua_Integer>(items_[capture.open].position) + 1);
}

int PatternMatcher::push_captures() const {
  const int count = std::max(static_cast<int>(captures_.size()), 1);
  luaL_checkstack(lua_, count, "too many captures");
  for (int i = 0; i < count; ++i) push_capture(i);
  return count;
}

}  // namespace capstan::scripting
