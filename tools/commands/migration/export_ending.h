// The last steps of a live export, once the target has all writes. `export --finish` runs them without the source.
#pragma once

#include "tools/commands/common/subcommand.h"
#include "tools/export/export_target.h"

namespace capstan::tools {

// Checks that the target is still the primary that the export has left, waits for its replicas, lifts its fence, and
// makes its data durable. `write_count` is from ExportTarget::count_after_end(); nullopt accepts writes since then.
// Returns the fields and lines that the final report gets.
Report confirm_target(ExportTarget& target, const ExportPosition& position,
                      const std::optional<std::string>& write_count, int timeout_s);

void add_warning(Report& report, const std::string& warning);

}  // namespace capstan::tools
