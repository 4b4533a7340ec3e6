// `restore --match`: loads the chosen keys of a backup into a ScratchServer, and copies them from there into a cluster
// that keeps serving. Each key arrives in one RESTORE, so clients see all of it or nothing.
#pragma once

#include "tools/backup/restore.h"
#include "tools/commands/common/feed_endpoint.h"

namespace capstan::tools {

// Precondition: the request has patterns. Its `replace` applies to each key.
Report restore_matching_keys(const backup::Catalog& catalog, const backup::RestoreRequest& request,
                             FailoverConnection& target, const backup::Progress& progress);

}  // namespace capstan::tools
