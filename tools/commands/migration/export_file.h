// capstan-admin export FILE: downloads an RDB file by SYNC, and gives it its name once it is verified. If the data
// are changing, it downloads the file from a frozen copy of them (frozen_copy.h).
#pragma once

#include "tools/backup/feed_client.h"
#include "tools/commands/common/subcommand.h"

namespace capstan::tools {

// Declares the optional argument "file" and the options of a file export. The action reads the flag
// --skip-unsupported, which the caller declares.
// `read` outlives the action.
Action define_file_export(CLI::App& command, const backup::ReadOptions& read);

}  // namespace capstan::tools
