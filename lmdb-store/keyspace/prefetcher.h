// Loads into the CPU caches what RowCache::find() and RecordApplier::apply() will touch. A look-up is a chain of cache
// misses; this takes each step for a batch of keys before the next step, so that their misses overlap. It changes no
// data.
#pragma once

#include <array>
#include <string_view>

#include "base/hash.h"
#include "lmdb-store/keyspace/keyspace.h"

namespace capstan::lmdb_store {

class Prefetcher {
 public:
  // The keyspace and `element` must stay valid until run(). `element`: an id that will be looked up, or empty.
  void add(Keyspace& keyspace, std::string_view key, bool writes, std::string_view element = {}) {
    if (size_ == keys_.size()) run();
    Key& added = keys_[size_++];  // copying a whole Key stalls on store forwarding
    added.keyspace = &keyspace;
    added.hash = hash64(key);
    added.element = element;
    added.writes = writes;
    keyspace.rows().key_rows().prefetch_part(added.hash);
    has_elements_ |= !element.empty();
  }
  // Prefetches the keys that were added, and forgets them.
  void run();

 private:
  static constexpr size_t kBatch = 32;
  struct Key {
    Keyspace* keyspace;
    uint64_t hash;
    std::string_view element;
    const TableRow* row;
    bool writes;
  };

  static void prefetch_elements(std::span<const Key> keys);

  std::array<Key, kBatch> keys_{};
  size_t size_ = 0;
  bool has_elements_ = false;
};

}  // namespace capstan::lmdb_store
