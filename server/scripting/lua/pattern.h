// Lua 5.1 patterns. Lua's own matcher recurses without a bound and cannot be interrupted, so one string.find could
// overflow the stack or stall the worker for hours. This one backtracks in a loop and polls the sandbox's limits.
#pragma once

#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <lua.hpp>
#include <string_view>

namespace capstan::scripting {

// Every method may raise a Lua error.
class PatternMatcher {
 public:
  // A leading ^ is the caller's to remove. Both views outlive the matcher.
  PatternMatcher(lua_State* lua, std::string_view subject, std::string_view pattern);

  // Finds the first match that begins at `from` or, unless anchored, later.
  bool search(size_t from, bool anchored);

  // --- the last match
  size_t begin() const { return items_.front().position; }
  size_t end() const { return items_.back().position; }
  std::string_view matched() const { return subject_.substr(begin(), end() - begin()); }
  bool has_captures() const { return !captures_.empty(); }
  // In a pattern without captures, the whole match counts as capture 0.
  void push_capture(size_t index) const;
  int push_captures() const;

 private:
  enum class Kind : uint8_t { kClass, kMark, kBalance, kFrontier, kBackReference, kSubjectEnd, kMalformed };
  struct Item {
    Kind kind;
    std::string_view text;  // of kMalformed: the message, which Lua raises only when matching gets there
    char repeat = 0;        // *, +, - or ?
    size_t position = 0;    // where it begins in the subject
  };
  // Indexes of two marks; `close` is 0 while the capture is open.
  struct Capture {
    size_t open = 0;
    size_t close = 0;
  };

  Item parse_item(std::string_view& rest);
  Item parse_parenthesis(char parenthesis);
  Item parse_escape(std::string_view& rest) const;
  static Item parse_class(std::string_view& rest);

  bool match_at(size_t position);
  bool match_item(const Item& item, size_t& position);
  bool match_balance(const Item& item, size_t& position);
  bool try_other_length(size_t index);
  bool accepts(const Item& item, size_t position);
  std::string_view text_of(const Capture& capture) const;
  void count_work(size_t steps);

  lua_State* const lua_;
  const std::string_view subject_;
  absl::InlinedVector<Item, 16> items_;  // ends with a mark
  absl::InlinedVector<Capture, 4> captures_;
  size_t work_ = 0;
};

}  // namespace capstan::scripting
