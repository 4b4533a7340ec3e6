// capstan-admin import --finish: accepts what unfinished imports have left.
#pragma once

#include "tools/commands/common/subcommand.h"

namespace capstan::tools {

// It needs no source, and can be repeated. `force` accepts incomplete data.
Report finish_imports(const GlobalOptions& options, bool force, bool allow_eviction);

}  // namespace capstan::tools
