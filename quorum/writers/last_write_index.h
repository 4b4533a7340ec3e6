// Maps the hash of a key to the position of its last unsettled write, in bounded memory. Positions count from 1 and
// never fall. An answer may be too high, but never too low: hashes can collide, and when the index overflows, every key
// counts as written at that position.
//
// Most writes settle before anybody asks, so they are only queued, and hashed into the table on demand.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <cstdint>
#include <deque>

#include "quorum/model/record.h"

namespace capstan {

class LastWriteIndex {
 public:
  static constexpr size_t kMinCapacity = 100'000;

  // The index may take about so much memory, but always has room for kMinCapacity keys.
  void set_memory(uint64_t bytes) { capacity_ = std::max<size_t>(bytes / kBytesPerKey, kMinCapacity); }

  void add(uint64_t hash, uint64_t position) {
    newest_ = position;
    queued_.push_back({static_cast<uint32_t>(hash), static_cast<uint32_t>(position)});
    if (queued_.size() > capacity_ / 2) index_oldest();
  }
  // Adds the record's keys by their hash64, or all keys if it clears a database.
  void add(const Record& record, uint64_t position);
  void add_all_keys(uint64_t position) { all_keys_ = newest_ = position; }
  // The writes up to this position have settled.
  void settle(uint64_t position);

  // Returns 0 if the key has no unsettled write.
  uint64_t find(uint64_t hash) const;

 private:
  static constexpr uint64_t kBytesPerKey = 24;  // in the queue, the table, and its copy during a sweep
  static constexpr size_t kMinSweptKeys = 4096;

  // The low halves of both numbers.
  struct Write {
    uint32_t hash;
    uint32_t position;
  };
  using Table = absl::flat_hash_map<uint32_t, uint32_t>;

  uint64_t full_position(uint32_t low) const { return newest_ - (static_cast<uint32_t>(newest_) - low); }
  void index_oldest() const;
  void sweep() const;

  size_t capacity_ = kMinCapacity;
  uint64_t newest_ = 0;
  uint64_t settled_ = 0;
  mutable uint64_t all_keys_ = 0;  // the last position at which every key counts as written
  mutable std::deque<Write> queued_;
  mutable Table table_;
  mutable size_t sweep_size_ = kMinSweptKeys;  // a larger table is swept
};

}  // namespace capstan
