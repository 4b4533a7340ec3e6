#include "resp/number.h"

#include <cerrno>
#include <charconv>
#include <cmath>
#include <cstdlib>

#include "base/check.h"

namespace capstan::resp {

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
  // Most scores and most numbers in scripts are whole. They have the same text as integers, which is faster.
  if (std::fabs(value) >= 1 && std::fabs(value) < 1e17) {
    const auto whole = static_cast<int64_t>(value);
    if (static_cast<double>(whole) == value) return std::to_chars(to, to + kMaxDoubleBytes, whole).ptr;
  }
  const auto [end, error] = std::to_chars(to, to + kMaxDoubleBytes, value, std::chars_format::general, 17);
  CHECK(error == std::errc());
  return end;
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
