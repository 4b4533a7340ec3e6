#pragma once

#include "server/tools/backup/catalog.h"
#include "server/tools/backup/feed_client.h"

namespace capstan::backup {

// Writes a full backup. After a gap in the feed it starts again, a few times.
Backup take_backup(FeedClient& source, ObjectStore& store, const ReadOptions& options, const Progress& progress);

}  // namespace capstan::backup
