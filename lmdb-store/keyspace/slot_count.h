// Computes a keyspace's slot statistics, when it opens and after a salvage. KeyWriter maintains them in between.
#pragma once

#include "lmdb-store/keyspace/row_cache.h"
#include "lmdb-store/rows/log_dictionary.h"
#include "lmdb-store/rows/slot_statistics.h"

namespace capstan::lmdb_store {

// Returns the statistics in LMDB plus the changes of the dirty rows. Throws DamagedData.
// Precondition: no flush job is under way.
SlotStatistics count_slots(RowCache& rows, const LogDictionary& logs);

}  // namespace capstan::lmdb_store
