// Numbers as redis-server 7.4 reads and writes them. Every reader takes its whole input or refuses it; none depends on
// a locale (the process stays in "C").
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/number_text.h"

namespace capstan::resp {

using capstan::parse_integer;
using capstan::parse_long_double;

// What ZADD takes as a score: C99's strtod without leading space, so also "+1", ".5", "0x1p3", "inf", "-Infinity";
// not NaN, nor a number that overflows or becomes zero though it is not.
[[nodiscard]] std::optional<double> parse_double(std::string_view text);

// The text of a score or another double. A whole number up to 2^62 is written as an integer. Any other has the fewest
// digits that read back as the same double: "19.99", "9e+18", "1.234e-4", "-0", "inf", "nan".
inline constexpr size_t kMaxDoubleBytes = 32;
// Writes at `to`, which has room for kMaxDoubleBytes; returns the end.
[[nodiscard]] char* store_double(char* to, double value);
[[nodiscard]] std::string format_double(double value);

// As INCRBYFLOAT stores and replies its result: 17 digits behind the point, without trailing zeros; never an exponent
// (up to 4934 bytes), never "-0"; "inf", "-inf".
[[nodiscard]] std::string format_long_double(long double value);

}  // namespace capstan::resp
