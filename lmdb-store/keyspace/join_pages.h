// Finds what a join will read besides its key's row: pages of a large collection, and pieces of a long string. Fetching
// them first keeps the worker from waiting in the join, which cannot be abandoned.
#pragma once

#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/model/record.h"

namespace capstan::lmdb_store {

// Whether the key's row is in memory, and is that of a large collection or a long string.
bool has_pages(Keyspace& keyspace, Database database, std::string_view key);
// Whether the effect may need more than its key's row.
bool may_need_pages(const KeyEffect& effect);
// Adds the pages that are only on disk, as far as those in memory name them. So call it again after the fetch, until it
// adds nothing. It does not wait for the disk, and adds nothing for a key whose row is not in memory. Of a very large
// effect, it considers only the first elements.
void add_cold_pages(Keyspace& keyspace, const KeyEffect& effect, WantedRows& wanted);

}  // namespace capstan::lmdb_store
