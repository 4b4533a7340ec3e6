// Reads JSON text.
#pragma once

#include <string_view>

#include "formats/json/value.h"

namespace capstan::json {

// Adds the text to `total`, and stops when that exceeds the limits. `depth` counts the arrays and objects around the
// value. A repeated name keeps its first position and its last value.
Result<Value> parse(std::string_view text, Size& total, unsigned depth = 0);

// Returns the text as parse() and print() would leave it. It builds no Value, so their limits on size apply only to a
// text with repeated names.
Result<std::string> canonical_text(std::string_view text, unsigned depth);

// A value to be stored.
struct NewValue {
  // Both throw a Rejection. The second is like parse() and the first together, but faster.
  static NewValue of(const Value& value);
  static NewValue read(std::string_view text, Size& total);

  std::string text;
  unsigned depth = 0;
  size_t values = 1;
};

// --- for stored text; both throw a Rejection if it is damaged
Value stored_scalar(std::string_view text);
// Takes the text of a string without its quotes.
std::string unescaped(std::string_view text);

}  // namespace capstan::json
