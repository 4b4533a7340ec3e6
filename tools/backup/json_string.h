// Stored bytes in the JSON output of capstan-admin.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>

namespace capstan::backup {

// A string, or {"hex":"…"} if the bytes are not valid UTF-8.
nlohmann::ordered_json json_of_bytes(std::string_view bytes);
// Appends json_of_bytes() as text with only printable ASCII.
void append_json_string(std::string_view bytes, std::string& out);

}  // namespace capstan::backup
