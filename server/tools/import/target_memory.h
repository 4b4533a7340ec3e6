// Compares what a snapshot needs with the target's maxmemory.
#pragma once

#include "server/tools/import/import_target.h"

namespace capstan::tools {

// Throws if the snapshot alone would get OOM. Returns a warning if keys may be evicted, or if the snapshot may not fit
// beside the target's keys; otherwise nothing.
std::string check_memory(ImportTarget& target, const MemoryEstimate& estimate, bool keeps_keys);
// What to do before an import that ended with this error is repeated. Empty unless the error is OOM.
std::string memory_advice(std::string_view error);

}  // namespace capstan::tools
