// Integers of any width and either byte order, for the binary formats that scripts use.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace capstan::scripting {

enum class ByteOrder : uint8_t { kLittle, kBig };

inline void append_integer(std::string& out, uint64_t value, size_t size, ByteOrder order) {
  for (size_t i = 0; i < size; ++i) {
    const size_t byte = order == ByteOrder::kLittle ? i : size - 1 - i;
    out += static_cast<char>(byte < 8 ? value >> (8 * byte) : 0);
  }
}

inline uint64_t read_unsigned(std::string_view bytes, ByteOrder order) {
  uint64_t value = 0;
  for (size_t i = 0; i < bytes.size(); ++i) {
    value = value << 8 | static_cast<uint8_t>(bytes[order == ByteOrder::kBig ? i : bytes.size() - 1 - i]);
  }
  return value;
}

inline int64_t read_signed(std::string_view bytes, ByteOrder order) {
  const size_t unused_bits = bytes.empty() || bytes.size() >= 8 ? 0 : 64 - 8 * bytes.size();
  return static_cast<int64_t>(read_unsigned(bytes, order) << unused_bits) >> unused_bits;
}

}  // namespace capstan::scripting
