// The two encodings of bytes in a JSON string, and their lengths. None of them includes the quotes.
#pragma once

#include <absl/strings/escaping.h>

#include <algorithm>
#include <cstring>
#include <string>
#include <string_view>

#include "formats/json/printer.h"
#include "formats/json/scanner.h"

namespace capstan::http {

// Long strings are encoded in slices. This is a multiple of three, so that base64 pads only the end of a string.
inline constexpr size_t kSliceBytes = 48 << 10;

// is_text() and escaped_size() look at eight bytes at a time, because most text is plain ASCII.
inline constexpr uint64_t kEachByte = 0x0101010101010101;
inline constexpr uint64_t kHighBits = 0x80 * kEachByte;

inline uint64_t first_word(std::string_view text) {
  uint64_t word = 0;
  std::memcpy(&word, text.data(), sizeof word);
  return word;
}

// Whether the bytes are UTF-8, and so need no base64.
inline bool is_text(std::string_view bytes) {
  while (bytes.size() >= sizeof(uint64_t) && (first_word(bytes) & kHighBits) == 0)
    bytes.remove_prefix(sizeof(uint64_t));
  return json::is_utf8(bytes);
}

inline size_t escaped_size(std::string_view text) {
  const auto has_byte_below = [](uint64_t word, uint8_t bound) {
    return ((word - bound * kEachByte) & ~word & kHighBits) != 0;
  };
  const auto needs_escape = [&](uint64_t word) {
    return has_byte_below(word, ' ') || has_byte_below(word ^ ('"' * kEachByte), 1) ||
           has_byte_below(word ^ ('\\' * kEachByte), 1);
  };
  size_t size = text.size();
  for (; !text.empty(); text.remove_prefix(std::min(text.size(), sizeof(uint64_t)))) {
    if (text.size() >= sizeof(uint64_t) && !needs_escape(first_word(text))) continue;
    for (const char byte : text.substr(0, sizeof(uint64_t))) {
      const bool has_short_escape = byte == '"' || byte == '\\' || (byte >= '\b' && byte <= '\r' && byte != '\v');
      size += has_short_escape ? 1 : static_cast<uint8_t>(byte) < ' ' ? 5 : 0;
    }
  }
  return size;
}

inline void append_escaped(std::string& out, std::string_view text) {
  escaped_size(text) != text.size() ? out += json::escaped(text) : out += text;
}

inline size_t base64_size(std::string_view bytes) { return (bytes.size() + 2) / 3 * 4; }

inline void append_base64(std::string& out, std::string_view bytes) {
  out += absl::Base64Escape(absl::string_view(bytes.data(), bytes.size()));
}

}  // namespace capstan::http
