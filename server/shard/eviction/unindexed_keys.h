// Measures the keys that a shard's EvictionIndex has no room for, in constant memory.
//
// The caller adds each size that such a key gets, and knows how many of these keys exist. It does not know the old size
// of a key that is overwritten or deleted, so the largest sizes are dropped in its place. The sum is therefore a lower
// bound, and never causes the eviction of keys that fit. A new scan of the keys makes it exact again.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>

namespace capstan {

class SizeHistogram {
 public:
  uint64_t keys() const { return keys_; }
  uint64_t bytes() const { return bytes_; }
  // The true sum is at most this much above bytes().
  uint64_t uncertain_bytes() const { return added_bytes_ - bytes_; }

  void add(uint64_t size);
  void keep_smallest(uint64_t keys);

 private:
  absl::btree_map<uint64_t, uint64_t> keys_by_size_;  // sizes are rounded down by less than 1 %
  uint64_t keys_ = 0;
  uint64_t bytes_ = 0;
  uint64_t added_bytes_ = 0;
};

class UnindexedKeys {
 public:
  struct Counts {
    uint64_t evictable = 0;
    uint64_t pinned = 0;
  };

  uint64_t keys() const { return measured_.evictable.keys() + measured_.pinned.keys(); }
  bool empty() const { return keys() == 0; }
  uint64_t evictable_keys() const { return measured_.evictable.keys(); }
  uint64_t bytes() const { return measured_.evictable.bytes() + measured_.pinned.bytes(); }
  uint64_t pinned_bytes() const { return measured_.pinned.bytes(); }
  uint64_t uncertain_bytes() const { return measured_.evictable.uncertain_bytes() + uncertain_pinned_bytes(); }
  uint64_t uncertain_pinned_bytes() const { return measured_.pinned.uncertain_bytes(); }

  // The keys count from the end of the first scan on. During later scans the earlier measurement stays in use.
  void begin_scan() { is_scanning_ = true; }
  void end_scan(Counts existing);
  bool is_scanning() const { return is_scanning_; }
  bool is_measured() const { return is_measured_; }

  void add_scanned(uint64_t size, bool pinned) { scanned_.of(pinned).add(size); }
  // Call trim() after the writes of a record.
  void add_written(uint64_t size, bool pinned);
  void trim(Counts existing);

  // For a caller whose counts are only upper bounds. A key that may be one of these is about to be written or deleted,
  // or a scan has put it into the index.
  void forget_written() {
    measured_.forget_one();
    scanned_.forget_one();
  }
  void forget_indexed() { measured_.forget_one(); }
  // Including those of the running scan.
  bool has_any() const { return keys() + scanned_.evictable.keys() + scanned_.pinned.keys() != 0; }

 private:
  struct Sizes {
    SizeHistogram evictable;
    SizeHistogram pinned;

    SizeHistogram& of(bool is_pinned) { return is_pinned ? pinned : evictable; }
    void forget_one();
  };

  Sizes measured_;
  Sizes scanned_;
  bool is_scanning_ = true;
  bool is_measured_ = false;
};

}  // namespace capstan
