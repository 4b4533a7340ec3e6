// Reads text from its front, for the parsers of paths and patterns and for the check of stored text.
#pragma once

#include <bit>
#include <optional>
#include <string_view>

#include "formats/json/strings.h"

namespace capstan::json {

inline bool is_digit(char32_t c) { return c >= '0' && c <= '9'; }

struct Scanner {
  std::string_view rest;

  bool at_end() const { return rest.empty(); }
  // Returns 0 at the end.
  char peek() const { return rest.empty() ? '\0' : rest.front(); }

  bool take(std::string_view prefix) {
    if (!rest.starts_with(prefix)) return false;
    rest.remove_prefix(prefix.size());
    return true;
  }

  bool take(char c) {
    if (rest.empty() || rest.front() != c) return false;
    rest.remove_prefix(1);
    return true;
  }

  template <typename Test>
  std::string_view take_while(Test test) {
    size_t size = 0;
    while (size < rest.size() && test(rest[size])) ++size;
    const std::string_view taken(rest.data(), size);
    rest.remove_prefix(size);
    return taken;
  }

  // Returns nullopt, and takes nothing, at the end and before invalid UTF-8.
  std::optional<char32_t> take_code_point() {
    static constexpr char32_t kLowest[] = {0, 0, 0x80, 0x800, 0x10000};
    const auto first = static_cast<unsigned char>(peek());
    const auto ones = static_cast<size_t>(std::countl_one(first));
    const size_t size = ones == 0 ? 1 : ones;
    if (ones == 1 || size > 4 || size > rest.size()) return std::nullopt;
    char32_t point = first & (0x7fu >> ones);
    for (size_t i = 1; i < size; ++i) {
      if ((rest[i] & 0xc0) != 0x80) return std::nullopt;
      point = point << 6 | (rest[i] & 0x3f);
    }
    if (point < kLowest[size] || point > 0x10ffff || (point >= 0xd800 && point <= 0xdfff)) return std::nullopt;
    rest.remove_prefix(size);
    return point;
  }
};

}  // namespace capstan::json
