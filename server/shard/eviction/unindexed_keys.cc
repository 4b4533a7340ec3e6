#include "server/shard/eviction/unindexed_keys.h"

#include <algorithm>
#include <bit>
#include <utility>

namespace capstan {

void SizeHistogram::add(uint64_t size) {
  constexpr int kSignificantBits = 8;
  const int dropped_bits = std::max(static_cast<int>(std::bit_width(size)) - kSignificantBits, 0);
  const uint64_t rounded = size >> dropped_bits << dropped_bits;
  ++keys_by_size_[rounded];
  ++keys_;
  bytes_ += rounded;
  added_bytes_ += size;
}

void SizeHistogram::keep_smallest(uint64_t keys) {
  while (keys_ > keys) {
    const auto largest = std::prev(keys_by_size_.end());
    const uint64_t dropped = std::min(largest->second, keys_ - keys);
    keys_ -= dropped;
    bytes_ -= dropped * largest->first;
    largest->second -= dropped;
    if (largest->second == 0) keys_by_size_.erase(largest);
  }
  if (keys_ == 0) added_bytes_ = 0;
}

void UnindexedKeys::end_scan(Counts existing) {
  measured_ = std::exchange(scanned_, {});
  is_scanning_ = false;
  is_measured_ = true;
  trim(existing);
}

// A running scan may have passed the key already.
void UnindexedKeys::add_written(uint64_t size, bool pinned) {
  if (is_measured_) measured_.of(pinned).add(size);
  if (is_scanning_) scanned_.of(pinned).add(size);
}

// The last key stays until the next scan, because it shows that there may be others.
void UnindexedKeys::Sizes::forget_one() {
  for (SizeHistogram* const sizes : {&evictable, &pinned}) {
    if (sizes->keys() > 1) sizes->keep_smallest(sizes->keys() - 1);
  }
}

void UnindexedKeys::trim(Counts existing) {
  measured_.evictable.keep_smallest(existing.evictable);
  measured_.pinned.keep_smallest(existing.pinned);
}

}  // namespace capstan
