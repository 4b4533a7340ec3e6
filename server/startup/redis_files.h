// The server does not load the files of Redis, so it tells an operator who has them in its directory how to import
// them.
#pragma once

#include "base/result.h"
#include "server/config/settings.h"

namespace capstan {

// Refuses a first start beside such files. A directory that already has data gets a warning.
Result<> check_redis_files(const Settings& settings);

}  // namespace capstan
