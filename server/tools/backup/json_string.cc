#include "server/tools/backup/json_string.h"

#include <absl/strings/escaping.h>

#include <algorithm>
#include <nlohmann/json.hpp>

namespace capstan::backup {

void append_json_string(std::string_view bytes, std::string& out) {
  const auto needs_no_escape = [](char byte) { return byte >= ' ' && byte <= '~' && byte != '"' && byte != '\\'; };
  if (std::all_of(bytes.begin(), bytes.end(), needs_no_escape)) {
    out.append("\"").append(bytes).append("\"");
    return;
  }
  try {
    out += nlohmann::json(bytes).dump(-1, ' ', true);
  } catch (const nlohmann::json::type_error&) {
    out.append(R"({"hex":")").append(absl::BytesToHexString({bytes.data(), bytes.size()})).append("\"}");
  }
}

}  // namespace capstan::backup
