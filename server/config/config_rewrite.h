// CONFIG REWRITE. It changes only the directives that the file, its includes and the environment would set to another
// value. So comments and units stay, and a secret from a file or a variable is not copied.
#pragma once

#include "base/result.h"
#include "server/config/settings.h"

namespace capstan {

// Replaces settings.config_file atomically, and keeps its mode and owner. `environment`: like environ(7), or nullptr.
Result<> rewrite_config_file(const Settings& settings, const char* const* environment);
// Replaces any file in that way. `path` is absolute.
Result<> replace_config_file(const std::string& path, std::string_view content);

}  // namespace capstan
