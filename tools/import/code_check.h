// Asks the target whether it would accept a function library or a script. Its keys and functions stay unchanged.
#pragma once

#include "tools/import/import_target.h"

namespace capstan::tools {

// Throws ReplyError for an error reply.
using CommandCaller = std::function<void(const std::vector<std::string>&)>;

// Returns the target's error, or nothing. With `replaces_all`, the target's own function names do not count as taken.
std::string check_target_code(ImportTarget& target, RdbSurvey::Code code, std::string_view source, bool replaces_all);
// Returns the error with which the server refuses the library, or nothing. It stores nothing.
std::string probe_library(const CommandCaller& call, std::string_view source);

}  // namespace capstan::tools
