#include "base/number_text.h"

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <cmath>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <limits>

#include "base/check.h"
#include "base/digits.h"
#include "base/extended_float.h"

namespace capstan {

namespace {

// The longest text that Redis takes for a float, and room for the longest that this file prints.
constexpr size_t kMaxFloatText = 5 * 1024 - 1;
static_assert(std::numeric_limits<long double>::max_exponent10 + 32 < kMaxFloatText);

bool is_space(char c) { return c == ' ' || (c >= '\t' && c <= '\r'); }

// Writes what "%.17Lf" does, several times as fast, and returns the end. Returns nullptr unless the whole part and the
// fraction's significand fit in 64 bits each.
char* write_fixed(char* to, long double value) {
  constexpr uint64_t kScale = 100'000'000'000'000'000;
  const long double magnitude = std::fabs(value);
  if (magnitude >= 0x1p63L) return nullptr;
  auto whole = static_cast<uint64_t>(magnitude);
  int exponent = 0;
  const long double significand = std::frexp(magnitude - static_cast<long double>(whole), &exponent) * 0x1p64L;
  const auto bits = static_cast<uint64_t>(significand);
  if (static_cast<long double>(bits) != significand) return nullptr;
  // The product has at most 121 bits, so any longer shift gives 0 too.
  const int shift = std::min(64 - exponent, 127);
  const __uint128_t product = __uint128_t{bits} * kScale;
  const __uint128_t below_half = (__uint128_t{1} << (shift - 1)) - 1;
  const auto decimals =
      static_cast<uint64_t>((product + below_half + (product >> shift & 1)) >> shift);  // ties to even
  whole += decimals / kScale;
  if (value < 0) *to++ = '-';
  char* const point = store_integer(to, whole);
  char* const end = store_integer(point, kScale + decimals % kScale);
  *point = '.';  // in place of the 1 that keeps the leading zeros
  return end;
}

}  // namespace

std::optional<int64_t> parse_integer(std::string_view text) {
  if (text == "0") return 0;
  const size_t first = text.starts_with('-') ? 1 : 0;
  if (first == text.size() || text[first] < '1' || text[first] > '9') return std::nullopt;
  int64_t value;
  const char* const end = text.data() + text.size();
  const auto [stop, error] = std::from_chars(text.data(), end, value);
  if (error != std::errc() || stop != end) return std::nullopt;
  return value;
}

std::optional<long double> parse_long_double(std::string_view text) {
  if (text.empty() || text.size() > kMaxFloatText || is_space(text[0])) return std::nullopt;
  std::array<char, kMaxFloatText + 1> terminated;
  std::memcpy(terminated.data(), text.data(), text.size());
  terminated[text.size()] = 0;
  char* stop;
  errno = 0;
  const long double value = parse_extended(terminated.data(), &stop);
  if (stop != terminated.data() + text.size() || std::isnan(value)) return std::nullopt;
  if (errno == ERANGE && (std::isinf(value) || value == 0)) return std::nullopt;
  return value;
}

void append_integer(std::string& out, int64_t value) {
  std::array<char, 20> digits;
  out.append(digits.data(), store_integer(digits.data(), value));
}

void append_long_double(std::string& out, long double value) {
  CHECK(!std::isnan(value));
  if (std::isinf(value)) {
    out += value > 0 ? "inf" : "-inf";
    return;
  }
  std::array<char, kMaxFloatText + 1> buffer;
  const char* const end = write_fixed(buffer.data(), value);
  const ptrdiff_t printed =
      end != nullptr ? end - buffer.data() : std::snprintf(buffer.data(), buffer.size(), "%.17Lf", value);
  CHECK(printed > 0 && static_cast<size_t>(printed) < buffer.size());
  std::string_view text(buffer.data(), static_cast<size_t>(printed));
  text.remove_suffix(text.size() - 1 - text.find_last_not_of('0'));
  if (text.ends_with('.')) text.remove_suffix(1);
  out += text == "-0" ? "0" : text;
}

void append_json_number(std::string& out, double value) {
  const bool is_plain = value == 0 || (std::fabs(value) >= 1e-5 && std::fabs(value) < 1e16);
  const std::chars_format format = is_plain ? std::chars_format::fixed : std::chars_format::scientific;
  char buffer[40];
  const std::string_view text(buffer, std::to_chars(buffer, std::end(buffer), value, format).ptr);
  if (is_plain) {
    out.append(text).append(text.contains('.') ? "" : ".0");
    return;
  }
  const size_t sign = text.find('e') + 1;
  out.append(text.substr(0, text[sign] == '-' ? sign + 1 : sign))
      .append(text.substr(text.find_first_not_of('0', sign + 1)));
}

}  // namespace capstan
