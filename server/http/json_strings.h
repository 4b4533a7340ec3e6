// The two encodings of bytes in a JSON string, and their lengths. None of them includes the quotes.
#pragma once

#include <absl/strings/escaping.h>

#include <algorithm>
#include <string>
#include <string_view>

#include "server/json/printer.h"
#include "server/json/scanner.h"

namespace capstan::http {

inline size_t escaped_size(std::string_view text) {
  size_t size = text.size();
  for (const char byte : text) {
    const bool has_short_escape = byte == '"' || byte == '\\' || (byte >= '\b' && byte <= '\r' && byte != '\v');
    size += has_short_escape ? 1 : static_cast<uint8_t>(byte) < ' ' ? 5 : 0;
  }
  return size;
}

inline void append_escaped(std::string& out, std::string_view text) {
  std::ranges::any_of(text, json::needs_escape) ? out += json::escaped(text) : out += text;
}

inline size_t base64_size(std::string_view bytes) { return (bytes.size() + 2) / 3 * 4; }

inline void append_base64(std::string& out, std::string_view bytes) {
  out += absl::Base64Escape(absl::string_view(bytes.data(), bytes.size()));
}

}  // namespace capstan::http
