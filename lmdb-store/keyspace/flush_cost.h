// Estimates what a flush of all dirty rows would cost in place, and as a merge into a new file.
#pragma once

#include "lmdb-store/backend/lmdb_environment.h"
#include "lmdb-store/keyspace/keyspace.h"

namespace capstan::lmdb_store {

struct FlushCost {
  // In place. Appended pages are left out, because both ways write them in sequence.
  double scattered_pages = 0;
  // What a merge copies. Its pages count in units of 4 KiB.
  double stored_pages = 0;
  double stored_entries = 0;

  // Precondition: no flush job is under way.
  static FlushCost estimate(Keyspace& keyspace, const LmdbEnvironment::Statistics& file);
  // An upper bound for the pages that a flush in place adds to a file with `used_bytes` of pages. Its transactions'
  // copies come on top, and are reused. Precondition: no flush job is under way.
  static uint64_t max_growth(Keyspace& keyspace, uint64_t used_bytes);
  // A rewrite fills its pages, so a new key, however short, may split one. Its expiry may split another.
  static uint64_t split_bytes_per_row(Keyspace& keyspace);
  // True if a merge needs both fewer requests and less time, on a disk that takes so many scattered pages a second.
  bool favours_merge(double disk_speed) const;
};

}  // namespace capstan::lmdb_store
