#include "lmdb-store/keyspace/cache_budget.h"

#include <algorithm>
#include <utility>

namespace capstan::lmdb_store {

namespace {

// The CLOCK hand passes a used row or page twice before it frees it.
constexpr uint64_t kClockPasses = 2;

}  // namespace

void CacheBudget::set_limits(uint64_t cache_limit, uint64_t dirty_limit) {
  dirty_limit_ = dirty_limit;
  if (std::exchange(cache_limit_, cache_limit) == cache_limit) return;
  collections_.set_cache_bytes(cache_limit);
  pages_due_ = kClockPasses * collections_.page_count();
}

bool CacheBudget::evict(size_t rows) {
  const uint64_t added_pages = kClockPasses * collections_.take_added();
  pages_due_ += added_pages;
  const bool more_to_free = collections_.free_dropped(rows / 8 + 1 + added_pages) || rows_.free_discarded(rows);
  rows += kClockPasses * rows_.take_added();
  if (!exceeded()) {
    pages_due_ = 0;
    return more_to_free;
  }
  if (!rows_.can_evict()) return more_to_free;
  const bool evicted_rows = rows_.evict(rows, room_beside(collections_.memory_bytes()));
  const uint64_t due = std::min<uint64_t>(pages_due_, rows);
  pages_due_ -= due;
  const bool evicted_pages = collections_.evict(rows / 8 + 1 + due, room_beside(rows_.memory_bytes()));
  return more_to_free || ((evicted_rows || evicted_pages || pages_due_ > 0) && exceeded());
}

}  // namespace capstan::lmdb_store
