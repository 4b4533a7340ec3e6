// The regular expressions of filters (docs/reference/json.md, "Filters"). RE2 cannot be interrupted, so a match starts
// only if the budget covers its worst case. It is then charged for the time that it took, which is usually far less.
#pragma once

#include <memory>
#include <optional>
#include <string_view>

#include "formats/json/limits.h"

namespace re2 {
class RE2;
}

namespace capstan::json {

class Pattern {
 public:
  enum class Dialect : uint8_t {
    kOperator,  // of "=~": any part of the text matches
    kSearch,    // the same, but as in RFC 9485 a dot does not match a carriage return
    kMatch,     // like kSearch, but the whole text matches
  };

  // Returns nullopt if the syntax is invalid. For a pattern that is too large, kOperator does too, and the others
  // throw.
  static std::optional<Pattern> compile(std::string_view text, Dialect dialect, Budget& budget);
  bool matches(std::string_view text, Budget& budget) const;

 private:
  std::shared_ptr<const re2::RE2> compiled_;
  size_t width_ = 0;           // the most instructions that one byte can take
  size_t width_per_byte_ = 0;  // the width is also at most this times the length of the text
  bool is_anchored_ = false;
};

}  // namespace capstan::json
