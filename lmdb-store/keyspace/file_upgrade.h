// Migrates a data file of any release to the newest format (FORMAT.md, "LMDB environment").
#pragma once

#include "base/result.h"
#include "lmdb-store/backend/store.h"

namespace capstan::lmdb_store {

// Call it before a Keyspace uses the store. A crash leaves the old file or the new one, so it can be repeated.
// kFull: the disk has no room for the copy that a file of format 2 needs, and that file is unchanged.
Result<> upgrade_file(Store& store);

}  // namespace capstan::lmdb_store
