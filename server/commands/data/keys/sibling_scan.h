// Searches for the keys, fields and members of which the command SIBLINGS lists several values.
// Both searches work in slices (slicing.h), and decide no conflict.
#pragma once

#include "server/commands/data/common/scan_options.h"
#include "server/table/command.h"

namespace capstan {

// SCAN with SIBLINGS. Precondition: the cursor is a scan position.
Outcome scan_for_siblings(Call& call, uint64_t cursor, const ScanOptions& options);
// SIBLINGS with FIELDS. It replies at most `count` names.
Outcome list_conflicting_elements(Call& call, uint64_t count);

}  // namespace capstan
