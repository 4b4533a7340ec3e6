// Stored bytes in the JSON output of capstan-admin.
#pragma once

#include <string>
#include <string_view>

namespace capstan::backup {

// Appends a string with only printable ASCII, or {"hex":"…"} if the bytes are not valid UTF-8.
void append_json_string(std::string_view bytes, std::string& out);

}  // namespace capstan::backup
