#include "tools/backup/json_string.h"

#include <absl/strings/escaping.h>

#include <algorithm>
#include <nlohmann/json.hpp>

namespace capstan::backup {

nlohmann::ordered_json json_of_bytes(std::string_view bytes) try {
  nlohmann::ordered_json text(bytes);
  text.dump();  // checks the encoding
  return text;
} catch (const nlohmann::ordered_json::type_error&) {
  return {{"hex", absl::BytesToHexString({bytes.data(), bytes.size()})}};
}

void append_json_string(std::string_view bytes, std::string& out) {
  const auto needs_no_escape = [](char byte) { return byte >= ' ' && byte <= '~' && byte != '"' && byte != '\\'; };
  if (std::all_of(bytes.begin(), bytes.end(), needs_no_escape)) {
    out.append("\"").append(bytes).append("\"");
    return;
  }
  out += json_of_bytes(bytes).dump(-1, ' ', true);
}

}  // namespace capstan::backup
