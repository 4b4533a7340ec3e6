// Builds the filter of stored keys, by a walk through the read pool. Look-ups of absent keys pay for the walk, so a
// shard that has none spends neither reads nor memory on a filter.
#pragma once

#include "lmdb-store/keyspace/cache_budget.h"
#include "lmdb-store/keyspace/row_fetcher.h"
#include "lmdb-store/rows/slot_statistics.h"

namespace capstan::lmdb_store {

class FilterBuilder {
 public:
  FilterBuilder(RowCache& rows, RowFetcher& fetcher, const SlotStatistics& slots, const CacheBudget& memory)
      : rows_(rows), fetcher_(fetcher), slots_(slots), memory_(memory) {}

  // Once per loop iteration, between commands.
  void turn();

 private:
  RowCache& rows_;
  RowFetcher& fetcher_;
  const SlotStatistics& slots_;
  const CacheBudget& memory_;
  int64_t credit_ = 0;  // in look-ups
  bool is_reading_ = false;
};

}  // namespace capstan::lmdb_store
