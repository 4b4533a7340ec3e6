#include "tools/connection/printable.h"

#include <re2/re2.h>

#include <algorithm>
#include <clocale>
#include <cwchar>
#include <iostream>

#include "base/digits.h"
#include "formats/json/scanner.h"

namespace capstan::tools {

std::string printable(std::string_view bytes) {
  static const RE2 kVisible(R"([\pL\pM\pN\pP\pS])");
  std::string text;
  while (!bytes.empty()) {
    json::Scanner in{bytes};
    const std::optional<char32_t> point = in.take_code_point();
    const std::string character(bytes.substr(0, point ? bytes.size() - in.rest.size() : 1));
    bytes.remove_prefix(character.size());
    if (point && *point != '\\' && ((*point >= ' ' && *point <= '~') || RE2::FullMatch(character, kVisible))) {
      text += character;
    } else {
      for (const char byte : character) text += "\\x" + to_hex({&byte, 1});
    }
  }
  return text;
}

size_t display_width(std::string_view text) {
  static const locale_t kUtf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", nullptr);
  const locale_t before = uselocale(kUtf8);
  size_t width = 0;
  json::Scanner in{text};
  while (const std::optional<char32_t> point = in.take_code_point())
    width += static_cast<size_t>(std::max(wcwidth(static_cast<wchar_t>(*point)), 0));
  uselocale(before);
  return width;
}

void print_warning(std::string_view text) { std::cerr << "Warning: " + printable(text) + ".\n"; }

}  // namespace capstan::tools
