// Continues a reader's feed from a replica's change log.
#pragma once

#include "formats/feed/feed_messages.h"
#include "server/feed/change_log.h"

namespace capstan::backup {

// Returns a frame with about `bytes` of transactions, starting at the first one that the cursor does not cover.
//
// The reader's previous replica may have applied concurrent records in another order. Later transactions are therefore
// sent even if the reader has them, and the frame grows until it includes all of those.
//
// kNotFound: transactions are missing, or cannot be repeated. kInvalid: the reader has records that this log never had.
Result<Frame> read_changes(ChangeLog& log, const FeedCursor& cursor, size_t bytes);

}  // namespace capstan::backup
