// Decimal and hexadecimal digits in names, ids and tokens. number_text.h has the number formats of Redis.
#pragma once

#include <array>
#include <bit>
#include <charconv>
#include <concepts>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>

namespace capstan {

// The whole text must be digits, and the number must fit. Leading zeros are allowed.
template <std::unsigned_integral T>
std::optional<T> parse_decimal(std::string_view text) {
  T value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  return error == std::errc() && end == text.data() + text.size() ? std::optional(value) : std::nullopt;
}

inline constexpr size_t kMaxIntegerBytes = 20;  // of any 64-bit integer, with its sign

// Writes the decimal digits, and returns their end. Every reply has some, and libstdc++'s to_chars() copies a table of
// 200 bytes to the stack in each call.
inline char* store_integer(char* to, uint64_t value) {
  if (value < 10) {
    *to = static_cast<char>('0' + value);
    return to + 1;
  }
  static constexpr auto kPairs = [] {
    std::array<std::array<char, 2>, 100> pairs{};
    for (size_t i = 0; i < pairs.size(); ++i)
      pairs[i] = {static_cast<char>('0' + i / 10), static_cast<char>('0' + i % 10)};
    return pairs;
  }();
  static constexpr auto kPowers = [] {
    std::array<uint64_t, kMaxIntegerBytes> powers{1};
    for (size_t i = 1; i < powers.size(); ++i) powers[i] = 10 * powers[i - 1];
    return powers;
  }();
  const size_t estimate = static_cast<size_t>(std::bit_width(value)) * 1233 / 4096;  // log10(2); at most one too few
  char* const end = to + estimate + (value >= kPowers[estimate] ? 1 : 0);
  for (char* at = end; value >= 100; value /= 100) std::memcpy(at -= 2, kPairs[value % 100].data(), 2);
  if (value >= 10) {
    std::memcpy(to, kPairs[value].data(), 2);
  } else {
    *to = static_cast<char>('0' + value);
  }
  return end;
}

inline char* store_integer(char* to, int64_t value) {
  if (value >= 0) return store_integer(to, static_cast<uint64_t>(value));
  *to = '-';
  return store_integer(to + 1, 0 - static_cast<uint64_t>(value));
}

inline constexpr std::string_view kHexDigits = "0123456789abcdef";

// The lowest digits of the value, with leading zeros.
inline std::string hex_number(uint64_t value, size_t digits = 16) {
  std::string text(digits, '0');
  for (size_t i = digits; i-- > 0; value >>= 4) text[i] = kHexDigits[value & 15];
  return text;
}

inline std::string to_hex(std::string_view bytes) {
  std::string text;
  for (const char byte : bytes) {
    text += kHexDigits[static_cast<uint8_t>(byte) >> 4];
    text += kHexDigits[static_cast<uint8_t>(byte) & 15];
  }
  return text;
}

// Accepts only what to_hex() writes, so no capital letters.
inline std::optional<std::string> from_hex(std::string_view text) {
  const auto digit = [](char c) { return c >= '0' && c <= '9' ? c - '0' : c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1; };
  if (text.size() % 2 != 0) return std::nullopt;
  std::string bytes;
  for (size_t i = 0; i < text.size(); i += 2) {
    const int high = digit(text[i]);
    const int low = digit(text[i + 1]);
    if (high < 0 || low < 0) return std::nullopt;
    bytes.push_back(static_cast<char>(high * 16 + low));
  }
  return bytes;
}

}  // namespace capstan
