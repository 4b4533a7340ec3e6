#pragma once

#include "server/tools/backup/replay.h"

namespace capstan::backup {

// Verifies all files of the plan, and only then changes the target. Until it returns, the target answers LOADING.
void restore(ObjectStore& store, const RecoveryPlan& plan, FeedClient& target, bool replace, const Progress& progress);

}  // namespace capstan::backup
