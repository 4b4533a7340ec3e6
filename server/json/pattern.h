// The regular expressions of filters (docs/json.md, "Filters"). RE2 cannot be interrupted, so each call first charges
// the budget for its worst case.
#pragma once

#include <memory>
#include <optional>
#include <string_view>

#include "server/json/limits.h"

namespace re2 {
class RE2;
}

namespace capstan::json {

class Pattern {
 public:
  // Returns nullopt if the syntax is invalid or a limit is exceeded.
  static std::optional<Pattern> compile(std::string_view text, Budget& budget);
  // Whether any part of the text matches. Returns false once the budget is exhausted.
  bool search(std::string_view text, Budget& budget) const;

 private:
  std::shared_ptr<const re2::RE2> compiled_;
};

}  // namespace capstan::json
