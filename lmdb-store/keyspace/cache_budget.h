// The memory limits of a keyspace. Rows and collection pages share one limit; this evicts from both.
#pragma once

#include <cstdint>

#include "lmdb-store/keyspace/collection_cache.h"
#include "lmdb-store/keyspace/row_cache.h"

namespace capstan::lmdb_store {

class CacheBudget {
 public:
  CacheBudget(RowCache& rows, CollectionCache& collections, uint64_t cache_limit, uint64_t dirty_limit)
      : rows_(rows),
        collections_(collections),
        configured_{cache_limit, dirty_limit},
        cache_limit_(cache_limit),
        dirty_limit_(dirty_limit) {}

  uint64_t used_bytes() const { return rows_.memory_bytes() + collections_.memory_bytes(); }
  // With the deleted collections that are not freed yet.
  uint64_t allocated_bytes() const { return used_bytes() + collections_.dropped_bytes(); }
  // As it was set, whatever the scale.
  uint64_t cache_limit() const { return configured_.cache; }
  // With the scale.
  uint64_t current_limit() const { return cache_limit_; }
  // The changes that no flush job has taken yet.
  uint64_t dirty_bytes() const { return rows_.dirty().bytes() + collections_.dirty_bytes(); }
  // The owner starts a flush when dirty_bytes() reaches this.
  uint64_t dirty_limit() const { return dirty_limit_; }
  void set_limits(uint64_t cache_limit, uint64_t dirty_limit);
  // Only this share of the cache's limit is available, because the node needs the rest for something else. Changed
  // rows are then flushed earlier too.
  void set_scale(double scale);

  // Frees a slice of deleted data, and evicts clean data while used_bytes() exceeds the limit. Looks at `rows` rows,
  // and at two more for each row added since the last call, so that it keeps up. Returns true if more is to do.
  bool evict(size_t rows);
  // The same without slices.
  void evict_excess();

 private:
  struct Limits {
    uint64_t cache;
    uint64_t dirty;
  };

  bool exceeded() const { return used_bytes() > cache_limit_; }
  uint64_t room_beside(uint64_t bytes) const { return cache_limit_ > bytes ? cache_limit_ - bytes : 0; }

  RowCache& rows_;
  CollectionCache& collections_;
  Limits configured_;
  double scale_ = 1;
  uint64_t cache_limit_;
  uint64_t dirty_limit_;
  uint64_t pages_due_ = 0;  // evict() has yet to look at this many, to keep up with the added pages
};

}  // namespace capstan::lmdb_store
