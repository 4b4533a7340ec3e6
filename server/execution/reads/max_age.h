// The option MAXAGE (docs/internals/model.md, "MAXAGE").
#pragma once

#include "server/execution/task.h"
#include "server/shard/shard.h"

namespace capstan {

enum class MaxAgeMutant : uint8_t { kNone, kAssumesSettlingTime };

// Whether the replica has the STRONG and quorum writes that are older than the task's MAXAGE, counted from the task's
// first attempt. If not, it starts to find out. Precondition: the task has the option, and the shard serves its level.
bool meets_max_age(Task& task, Shard& shard);

}  // namespace capstan
