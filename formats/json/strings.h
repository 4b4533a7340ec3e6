// Checks and escapes the text of JSON strings, sixteen bytes at a time.
#pragma once

#include <string>
#include <string_view>

namespace capstan::json {

bool is_utf8(std::string_view text);

// Whether a JSON string needs an escape for this byte.
constexpr bool needs_escape(char c) { return static_cast<unsigned char>(c) < 0x20 || c == '"' || c == '\\'; }

// Both leave out the quotes, and treat each byte by itself, so a text may be split anywhere.
size_t escaped_size(std::string_view bytes);
void append_escaped(std::string& out, std::string_view bytes);

}  // namespace capstan::json
