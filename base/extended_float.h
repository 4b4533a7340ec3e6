// Float counters have the precision of x86-64's long double on every platform: a 64-bit significand. Replicas repeat
// additions, so they must all round alike. Where long double is IEEE binary128 (aarch64), results are narrowed to it.
#pragma once

#include <bit>
#include <cerrno>
#include <cfenv>
#include <cstdlib>
#include <limits>

namespace capstan {

// Quad is a binary128 type. Both formats have the same exponent range, so rounding the raw bits also handles subnormal
// numbers and overflow.
namespace binary128 {

// Rounds to nearest, ties to even. `excess` has the sign of (exact result - value), which avoids double rounding.
template <typename Quad>
Quad narrow(Quad value, Quad excess) {
  constexpr __uint128_t kUnit = __uint128_t{1} << (113 - 64);
  if (value - value != 0) return value;  // NOLINT(misc-redundant-expression): infinite or NaN
  const auto bits = std::bit_cast<__uint128_t>(value);
  const __uint128_t rest = bits % kUnit;
  const bool tie_goes_up = excess == 0 ? (bits & kUnit) != 0 : (excess > 0) == (value > 0);
  const bool up = rest == kUnit / 2 ? tie_goes_up : rest > kUnit / 2;
  return std::bit_cast<Quad>(bits - rest + (up ? kUnit : 0));
}

// The excess is Knuth's TwoSum.
template <typename Quad>
Quad add(Quad a, Quad b) {
  const Quad sum = a + b;
  const Quad part_of_b = sum - a;
  return narrow(sum, (a - (sum - part_of_b)) + (b - part_of_b));
}

// `convert` is like strtold, and follows the rounding mode.
template <typename Quad>
Quad parse(Quad (*convert)(const char*, char**), const char* text, char** end) {
  std::fesetround(FE_DOWNWARD);
  const Quad below = convert(text, end);
  std::fesetround(FE_UPWARD);
  const Quad above = convert(text, end);
  std::fesetround(FE_TONEAREST);
  const Quad value = narrow(below, above - below);
  if (value != below && value / 2 == value) errno = ERANGE;  // narrowed to zero or infinity
  return value;
}

}  // namespace binary128

inline constexpr bool kLongDoubleIsBinary128 = std::numeric_limits<long double>::digits == 113;
static_assert(kLongDoubleIsBinary128 || std::numeric_limits<long double>::digits == 64);

inline long double add_extended(long double a, long double b) {
  return kLongDoubleIsBinary128 ? binary128::add(a, b) : a + b;
}

// Like strtold.
inline long double parse_extended(const char* text, char** end) {
  return kLongDoubleIsBinary128 ? binary128::parse<long double>(std::strtold, text, end) : std::strtold(text, end);
}

}  // namespace capstan
