// The journal positions that a worker's Raft groups need durable, by urgency. They only rise.
#pragma once

#include "consensus/types.h"
#include "lmdb-store/journal/journal_format.h"

namespace capstan {

struct SyncDemand {
  lmdb_store::Position following = 0;   // an acknowledgement or a vote waits for it
  lmdb_store::Position committing = 0;  // a leader's entries that lack only its own copy for a majority
  lmdb_store::Position leading = 0;     // all entries of leaders
};

}  // namespace capstan
