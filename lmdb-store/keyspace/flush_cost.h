// Estimates what a flush of all dirty rows would cost in place, and as a merge into a new file.
#pragma once

#include "lmdb-store/keyspace/keyspace.h"

namespace capstan::lmdb_store {

// Rows that a flush has to write.
struct NewRows {
  uint64_t count = 0;  // of keys, and of their entries in the expiry index
  uint64_t bytes = 0;
};

struct FlushCost {
  // In place. Appended pages are left out, because both ways write them in sequence.
  double scattered_pages = 0;
  // What a merge copies. Its pages count in units of 4 KiB.
  double stored_pages = 0;
  double stored_entries = 0;

  // Precondition: no flush job is under way.
  static FlushCost estimate(Keyspace& keyspace, const StoreStatistics& file);
  // An upper bound for the pages that a flush of these rows in place adds to a file with `used_bytes` of pages. Its
  // transactions' copies come on top, and are reused.
  static uint64_t max_growth(const NewRows& rows, uint64_t used_bytes);
  // The dirty rows that no job has taken, and the keys of proposed records.
  static NewRows unflushed_rows(Keyspace& keyspace);
  // A rewrite fills its pages, so a new key, however short, may split one. Its expiry may split another.
  static uint64_t split_bytes_per_row(Keyspace& keyspace);
  // True if a merge needs both fewer requests and less time, on a disk that takes so many scattered pages a second.
  bool favours_merge(double disk_speed) const;
};

}  // namespace capstan::lmdb_store
