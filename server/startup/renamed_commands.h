// Applies the rename-command directives to the command table.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"
#include "server/config/settings.h"

namespace capstan {

// Returns a warning for each command of Redis or Valkey that Capstan lacks. Any other unknown name is an error, because
// a misspelt one would leave its command open.
Result<std::vector<std::string>> rename_commands(const Settings& settings);

}  // namespace capstan
