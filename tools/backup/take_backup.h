#pragma once

#include "tools/backup/catalog.h"
#include "tools/backup/feed_client.h"
#include "tools/backup/users.h"

namespace capstan::backup {

// Writes a full backup, if the source owns the location. After a gap in the feed it starts again, and after a few it
// throws TemporaryError. It also starts again after a split or merge that it could not delay.
// `commands` also leads to the source, and asks for its users and its size. `progress` is called only when the copying
// has advanced.
Backup take_backup(FeedClient& source, const JsonTransport& commands, ObjectStore& store, const ReadOptions& options,
                   const Progress& progress);
// Tells the source that the backup is complete, for its metrics and alerts. A failure is only a warning.
void announce_backup(FeedClient& source, const Backup& backup);

}  // namespace capstan::backup
