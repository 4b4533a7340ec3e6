// Jobs for the read pool that bring a walk's next step into the page cache, so that the worker can then take it without
// waiting for the disk. They return nothing, so a flush in between cannot make a result stale.
//
// The functions that take the keyspace return no job while its file is cached.
#pragma once

#include "lmdb-store/keyspace/keyspace.h"

namespace capstan::lmdb_store {

// A step ends at whichever limit it reaches first.
struct StepLimits {
  static constexpr uint64_t kWholeValues = UINT64_MAX;

  uint64_t keys = UINT64_MAX;
  uint64_t bytes = 16 << 20;
  uint64_t elements = 0;  // of each large collection; kWholeValues includes the chunks of long strings
};

// The ranges are taken in their order. A walk over whole values copies the shard, and counts as background work.
WantedRows read_ahead_ranges(Keyspace& keyspace, std::vector<SortKeyRange> ranges, StepLimits limits);
// What KeyScanner::scan() reads from this position on.
WantedRows read_ahead_scan(Keyspace& keyspace, Database database, uint64_t position, StepLimits limits);
// Adds what KeyReader::part_of() reads with these arguments.
void read_ahead_part(Keyspace& keyspace, Database database, std::string_view key, std::string_view behind,
                     uint64_t bytes, WantedRows& wanted);
// What Collection::walk() reads for these ranks. Empty if their pages are in memory. Precondition: count > 0.
WantedRows read_ahead_elements(Collection& collection, const CollectionForm& form, uint64_t rank, uint64_t count);

}  // namespace capstan::lmdb_store
