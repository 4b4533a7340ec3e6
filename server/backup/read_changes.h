// Continues a reader's feed from a replica's change log.
#pragma once

#include <optional>

#include "server/backup/change_log.h"
#include "server/backup/feed_messages.h"

namespace capstan::backup {

// Returns a frame with about `bytes` of transactions, starting at the first one that the cursor does not cover.
//
// The reader's previous replica may have applied concurrent records in another order. Later transactions are therefore
// sent even if the reader has them, and the frame grows until it includes all of those.
//
// Returns nullopt if transactions are missing, if too many would be repeated, or if the log is not the one that the
// cursor came from.
std::optional<Frame> read_changes(ChangeLog& log, const FeedCursor& cursor, size_t bytes);

}  // namespace capstan::backup
