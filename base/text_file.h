// Text files that people write, whichever editor saved them: configuration, passwords and keys.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace capstan {

inline constexpr std::string_view kAsciiBlanks{" \t\r\n\v\f\x1a\0", 8};  // with the padding that ends some files

// Returns UTF-8 without a byte order mark. A file with CR as its only line end gets LF instead.
Result<std::string> read_text_file(const std::string& path);

// The size of the first character if it is ASCII or Unicode white space, and otherwise 0.
size_t leading_space_bytes(std::string_view text);
std::string_view trim_spaces(std::string_view text);

// The lines as an editor shows them: ended by LF, CRLF or CR, trimmed, and without NUL bytes. Dropping those also
// decodes ASCII that was saved as UTF-16 without a byte order mark.
std::vector<std::string> visible_lines(std::string_view text);

// The part of a mistyped option name that a message may quote: "requirepass=..." for "requirepass=secret".
std::string without_value(std::string_view name);

}  // namespace capstan
