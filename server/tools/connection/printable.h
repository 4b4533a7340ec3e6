// Text from a server, made safe for the terminal.
#pragma once

#include <string>
#include <string_view>

namespace capstan::tools {

// Writes bytes other than printable ASCII as \xNN, so that stored data cannot control the terminal.
std::string printable(std::string_view bytes);
// Prints a line on standard error.
void print_warning(std::string_view text);

}  // namespace capstan::tools
