// capstan-admin import --abort: gives up an import, so that the source stays in charge.
#pragma once

#include "tools/commands/migration/import_arguments.h"

namespace capstan::tools {

// Ends the import that follows on this machine. With --from, it also lifts the fence of a failed cut-over.
Report abort_import(const GlobalOptions& options, const ImportArguments& arguments);

}  // namespace capstan::tools
