#include "lmdb-store/keyspace/cache_budget.h"

#include <algorithm>
#include <utility>

namespace capstan::lmdb_store {

namespace {

// The CLOCK hand passes a used row or page twice before it frees it.
constexpr uint64_t kClockPasses = 2;

}  // namespace

void CacheBudget::set_limits(uint64_t cache_limit, uint64_t dirty_limit) {
  configured_ = {cache_limit, dirty_limit};
  set_scale(scale_);
}

// Changed rows may take twice their limit, so that falls to half of the cache, unless it was set to more than half.
void CacheBudget::set_scale(double scale) {
  scale_ = scale;
  const auto scaled = [scale](uint64_t bytes) {
    return scale < 1 ? static_cast<uint64_t>(static_cast<double>(bytes) * scale) : bytes;
  };
  const uint64_t cache_limit = scaled(configured_.cache);
  dirty_limit_ = std::min(configured_.dirty, std::max(cache_limit / 2, scaled(configured_.dirty)));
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
  if (evicted_pages) rows_.set_complete(false);
  return more_to_free || ((evicted_rows || evicted_pages || pages_due_ > 0) && exceeded());
}

// The CLOCK hand frees nothing in its first pass over used rows, so a call without progress does not end the work.
void CacheBudget::evict_excess() {
  for (uint64_t pass = 0; pass <= kClockPasses && exceeded(); ++pass) {
    pages_due_ = collections_.page_count();
    evict(rows_.size() + collections_.page_count());
  }
}

}  // namespace capstan::lmdb_store
