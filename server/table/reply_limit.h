// A reply that outgrows the hard client-output-buffer-limit while it is built is replaced with this one, wherever the
// command runs. The client's connection closes instead of sending it.
#pragma once

#include <string_view>

namespace capstan {

inline constexpr std::string_view kReplyOverLimit =
    "-ERR the command was executed, but its reply exceeds client-output-buffer-limit\r\n";

}  // namespace capstan
