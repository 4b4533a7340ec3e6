// Text from a server, made safe for the terminal.
#pragma once

#include <string>
#include <string_view>

namespace capstan::tools {

// Keeps the visible characters of UTF-8, and writes other bytes and the backslash as \xNN. So stored data can neither
// control the terminal nor hide text.
std::string printable(std::string_view bytes);
// The number of terminal columns that a result of printable() takes.
size_t display_width(std::string_view text);
// Prints a line on standard error.
void print_warning(std::string_view text);

}  // namespace capstan::tools
