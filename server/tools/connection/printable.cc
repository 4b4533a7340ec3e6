#include "server/tools/connection/printable.h"

#include <iostream>

namespace capstan::tools {
namespace {

std::string hex_digits(char byte) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  const auto value = static_cast<unsigned char>(byte);
  return {kDigits[value >> 4], kDigits[value & 15]};
}

}  // namespace

std::string printable(std::string_view bytes) {
  std::string text;
  for (const char byte : bytes) {
    text += byte >= ' ' && byte <= '~' && byte != '\\' ? std::string(1, byte) : "\\x" + hex_digits(byte);
  }
  return text;
}

void print_warning(std::string_view text) { std::cerr << "Warning: " + printable(text) + ".\n"; }

}  // namespace capstan::tools
