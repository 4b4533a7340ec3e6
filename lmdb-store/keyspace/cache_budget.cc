#include "lmdb-store/keyspace/cache_budget.h"

#include <algorithm>
#include <utility>

namespace capstan::lmdb_store {

namespace {

// The CLOCK hand passes a used row or page twice before it frees it.
constexpr uint64_t kClockPasses = 2;

// Where pages take most of the cache, a whole slice would pass all rows in each call, and evict even the busiest ones.
// So the rows get their share of the slice, unless the excess is large.
size_t slice_for_rows(size_t slice, uint64_t row_bytes, uint64_t clean_page_bytes, uint64_t excess_bytes) {
  if (excess_bytes >= clean_page_bytes / 4) return slice;
  const double share = static_cast<double>(row_bytes) / static_cast<double>(row_bytes + clean_page_bytes);
  return static_cast<size_t>(static_cast<double>(slice) * share) + 1;
}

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
  const uint64_t page_bytes = collections_.memory_bytes();
  const uint64_t row_room = room_beside(page_bytes);
  const uint64_t clean_page_bytes = page_bytes - std::min(page_bytes, collections_.dirty_bytes());
  const uint64_t excess_bytes = used_bytes() - std::min(used_bytes(), current_limit());
  const bool evicted_rows =
      rows_.evict(slice_for_rows(rows, rows_.memory_bytes(), clean_page_bytes, excess_bytes), row_room);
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
