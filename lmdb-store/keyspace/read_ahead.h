// Jobs for the read pool that bring a range into the page cache, so that the worker can then read it without waiting
// for the disk. They return nothing, so a flush in between cannot make a result stale.
#pragma once

#include "lmdb-store/keyspace/row_cache.h"

namespace capstan::lmdb_store {

// What KeyScanner::scan() reads with these arguments.
ReadAhead read_ahead_keys(Database database, uint64_t position, uint64_t count);
// What Collection::walk() reads for these ranks. Empty if their pages are in memory. Precondition: count > 0.
ReadAhead read_ahead_elements(Collection& collection, const CollectionForm& form, uint64_t rank, uint64_t count);

}  // namespace capstan::lmdb_store
