#include "resp/number.h"

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cmath>
#include <cstdlib>

#include "base/digits.h"

namespace capstan::resp {
namespace {

// The significant digits of a finite number that is not negative, and the power of ten of the first one.
class ShortestDecimal {
 public:
  explicit ShortestDecimal(double value) {
    char* const end = std::to_chars(text_, std::end(text_), value, std::chars_format::scientific).ptr;
    char* const mark = std::find(text_, end, 'e');
    std::from_chars(mark + (mark[1] == '+' ? 2 : 1), end, exponent_);
    size_ = static_cast<size_t>(std::remove(text_, mark, '.') - text_);
  }

  std::string_view digits() const { return {text_, size_}; }
  int exponent() const { return exponent_; }

 private:
  char text_[kMaxDoubleBytes];
  size_t size_ = 0;
  int exponent_ = 0;
};

char* append(char* to, std::string_view text) { return std::copy(text.begin(), text.end(), to); }

// Redis leaves out the exponent if that takes at most seven further zeros or six decimals, or if it is small.
char* store_decimal(char* to, const ShortestDecimal& number) {
  const std::string_view digits = number.digits();
  const int exponent = number.exponent();
  const int decimals = static_cast<int>(digits.size()) - 1 - exponent;
  if (decimals <= 0 && decimals >= -7) return std::fill_n(append(to, digits), -decimals, '0');
  if (decimals > 0 && (decimals <= 6 || std::abs(exponent) <= 3)) {
    if (exponent < 0) return append(std::fill_n(append(to, "0."), -exponent - 1, '0'), digits);
    const size_t whole = static_cast<size_t>(exponent) + 1;
    return append(append(append(to, digits.substr(0, whole)), "."), digits.substr(whole));
  }
  *to++ = digits[0];
  if (digits.size() > 1) to = append(append(to, "."), digits.substr(1));
  to = append(to, exponent < 0 ? "e-" : "e+");
  return std::to_chars(to, to + 3, std::abs(exponent)).ptr;
}

}  // namespace

std::optional<double> parse_double(std::string_view text) {
  double value;
  const char* const end = text.data() + text.size();
  const auto [stop, error] = std::from_chars(text.data(), end, value);
  if (error == std::errc() && stop == end && std::isfinite(value)) return value;
  if (text.empty() || text.front() == ' ' || (text.front() >= '\t' && text.front() <= '\r')) return std::nullopt;
  const std::string terminated(text);
  char* parsed_end;
  errno = 0;
  value = std::strtod(terminated.c_str(), &parsed_end);
  if (parsed_end != terminated.c_str() + terminated.size() || std::isnan(value)) return std::nullopt;
  if (errno == ERANGE && (std::isinf(value) || value == 0)) return std::nullopt;
  return value;
}

char* store_double(char* to, double value) {
  if (std::fabs(value) >= 1 && std::fabs(value) <= 0x1p62) {
    const auto whole = static_cast<int64_t>(value);
    if (static_cast<double>(whole) == value) return store_integer(to, whole);
  }
  if (std::isnan(value)) return append(to, "nan");
  if (std::signbit(value)) *to++ = '-';
  if (std::isinf(value)) return append(to, "inf");
  return store_decimal(to, ShortestDecimal(std::fabs(value)));
}

std::string format_double(double value) {
  char buffer[kMaxDoubleBytes];
  return std::string(buffer, store_double(buffer, value));
}

std::string format_long_double(long double value) {
  std::string text;
  append_long_double(text, value);
  return text;
}

}  // namespace capstan::resp
