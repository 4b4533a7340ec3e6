#include "server/tools/connection/printable.h"

#include <iostream>

#include "base/digits.h"

namespace capstan::tools {

std::string printable(std::string_view bytes) {
  std::string text;
  for (const char byte : bytes) {
    text += byte >= ' ' && byte <= '~' && byte != '\\' ? std::string(1, byte) : "\\x" + to_hex({&byte, 1});
  }
  return text;
}

void print_warning(std::string_view text) { std::cerr << "Warning: " + printable(text) + ".\n"; }

}  // namespace capstan::tools
