// capstan-admin export FILE: downloads an RDB file by SYNC, and gives it its name once it is verified.
#pragma once

#include "server/tools/subcommand.h"

namespace capstan::tools {

// Declares the optional argument "file" and the options of a file export. The action reads the flag
// --skip-unsupported, which the caller declares.
Action define_file_export(CLI::App& command);

}  // namespace capstan::tools
