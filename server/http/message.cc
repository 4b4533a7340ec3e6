#include "server/http/message.h"

#include <charconv>

#include "base/text.h"

namespace capstan::http {

std::string_view Request::query() const { return target.substr(std::min(path().size() + 1, target.size())); }

std::string_view Request::header(std::string_view name) const {
  for (const auto& [given, value] : headers) {
    if (same_word(given, name)) return value;
  }
  return {};
}

std::string percent_decode(std::string_view text, bool plus_is_space) {
  std::string decoded;
  decoded.reserve(text.size());
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '%') {
      decoded.push_back(plus_is_space && text[i] == '+' ? ' ' : text[i]);
      continue;
    }
    uint8_t byte = 0;
    const char* const digits = text.data() + i + 1;
    if (text.size() - i < 3 || std::from_chars(digits, digits + 2, byte, 16).ptr != digits + 2) {
      throw Refusal("malformed escape " + in_quotes(text.substr(i, 3)) + " in the URL; write a percent sign as %25");
    }
    decoded.push_back(static_cast<char>(byte));
    i += 2;
  }
  return decoded;
}

std::string in_quotes(std::string_view text) { return "'" + std::string(text.substr(0, 128)) + "'"; }

Refusal given_twice(std::string_view name) { return Refusal(in_quotes(name) + " is given twice"); }

}  // namespace capstan::http
