// Maps the hash of a key to the position of its last unsettled write, in bounded memory. Positions count from 1 and
// never fall. An answer may be too high, but never too low.
//
// Most writes settle before anybody asks, so they are only queued, and hashed into a table on demand. A table that
// overflows moves into a Bloom filter, whose keys share one position. A backlog beyond the filters' size makes more and
// more keys count as written.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <cstdint>
#include <deque>
#include <vector>

#include "quorum/model/record.h"

namespace capstan {

class LastWriteIndex {
 public:
  static constexpr size_t kExactKeys = 100'000;

  // Of both filters together. They take two bytes a key, and are allocated only when the table overflows.
  void set_memory(uint64_t bytes) { filter_bytes_ = std::max(bytes / 2, kMinFilterBytes); }
  // What the queue, the table and the filters take now.
  uint64_t memory_bytes() const;

  void add(uint64_t hash, uint64_t position) {
    newest_ = position;
    queued_.push_back({static_cast<uint32_t>(hash), static_cast<uint32_t>(position)});
    if (queued_.size() > kMaxQueuedWrites) index_oldest();
  }
  // Adds the record's keys by their hash64, or all keys if it clears a database.
  void add(const Record& record, uint64_t position);
  void add_all_keys(uint64_t position) { all_keys_ = newest_ = position; }
  // The writes up to this position have settled.
  void settle(uint64_t position);

  // Returns 0 if the key has no unsettled write.
  uint64_t find(uint64_t hash) const;

 private:
  static constexpr size_t kMaxQueuedWrites = 2 * kExactKeys;
  static constexpr size_t kMinSweptKeys = 4096;
  static constexpr uint64_t kMinFilterBytes = 256 << 10;

  // The low halves of both numbers.
  struct Write {
    uint32_t hash;
    uint32_t position;
  };
  using Table = absl::flat_hash_map<uint32_t, uint32_t>;
  // A key's bits lie in one word.
  struct Filter {
    std::vector<uint64_t> words;
    uint64_t keys = 0;
    uint64_t position = 0;  // the highest of its keys

    bool is_full() const { return 2 * keys >= words.size() * sizeof(uint64_t); }
    void add(uint32_t hash);
    uint64_t find(uint32_t hash) const;
  };

  uint64_t full_position(uint32_t low) const { return newest_ - (static_cast<uint32_t>(newest_) - low); }
  void index_oldest() const;
  void sweep() const;
  void move_table_to_filter() const;

  uint64_t filter_bytes_ = kMinFilterBytes;
  uint64_t newest_ = 0;
  uint64_t settled_ = 0;
  uint64_t all_keys_ = 0;  // the last position at which every key counts as written
  mutable std::deque<Write> queued_;
  mutable Table table_;
  mutable size_t sweep_size_ = kMinSweptKeys;  // a larger table is swept
  // The older filter takes no more keys, so it settles even if the backlog never ends.
  mutable Filter older_filter_;
  mutable Filter newer_filter_;
};

}  // namespace capstan
