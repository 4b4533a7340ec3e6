// A cache for what a thread has derived from stored JSON. It drops the least recently used entries when its
// CacheMemory is exceeded.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <list>
#include <memory>

#include "formats/json/cache_memory.h"

namespace capstan::json {

struct CacheEntry {
  size_t memory_bytes = 0;
  bool is_cached = false;
};

// Entry derives from CacheEntry. A dropped entry stays valid for those who hold it.
template <typename Entry>
class LruCache {
 public:
  static constexpr size_t kEntryBytes = 256;

  // Returns nullptr for an unknown key.
  Entry* find(uint64_t key) {
    const auto found = by_key_.find(key);
    if (found == by_key_.end()) return nullptr;
    recent_.splice(recent_.end(), recent_, found->second);
    return recent_.back().second.get();
  }

  // Returns an empty entry for an unknown key.
  std::shared_ptr<Entry> get(uint64_t key) {
    if (find(key) == nullptr) {
      by_key_[key] = recent_.emplace(recent_.end(), key, std::make_shared<Entry>());
      recent_.back().second->is_cached = true;
      resize(*recent_.back().second, kEntryBytes);
    }
    return recent_.back().second;
  }

  void resize(Entry& entry, size_t memory_bytes) {
    if (!entry.is_cached) return;
    memory_.set(memory_.bytes() - entry.memory_bytes + memory_bytes);
    entry.memory_bytes = memory_bytes;
    while (memory_.is_exceeded() && recent_.size() > 1) drop_oldest();
  }
  // Unlike resize(), it also drops the only entry, if the other caches need its memory.
  void trim() {
    while (memory_.crowds_others() && !recent_.empty()) drop_oldest();
  }
  size_t memory_bytes() const { return memory_.bytes(); }

 private:
  using Recent = std::list<std::pair<uint64_t, std::shared_ptr<Entry>>>;

  void drop_oldest() {
    const auto& [key, oldest] = recent_.front();
    oldest->is_cached = false;
    memory_.set(memory_.bytes() - oldest->memory_bytes);
    by_key_.erase(key);
    recent_.pop_front();
  }

  Recent recent_;  // the least recently used comes first
  absl::flat_hash_map<uint64_t, typename Recent::iterator> by_key_;
  CacheMemory memory_;
};

}  // namespace capstan::json
