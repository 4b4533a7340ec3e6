#include "server/commands/data/bitmaps/count_cache.h"

#include "quorum/model/hyperloglog.h"

namespace capstan {

CountCache& CountCache::of_this_thread() {
  thread_local CountCache cache(2 << 20);  // about 170 dense values
  return cache;
}

std::optional<uint64_t> CountCache::count(uint64_t key_hash, std::string_view value) {
  const auto found = entries_.find(key_hash);
  const bool is_known = found != entries_.end();
  if (is_known && found->second.value == value) return found->second.count;
  const std::optional<uint64_t> counted = hyperloglog::count(value);
  if (!counted) return std::nullopt;
  Entry& entry = is_known ? found->second : entries_[key_hash];
  if (is_known) bytes_ -= entry.bytes();
  entry.value = value;
  entry.count = *counted;
  bytes_ += entry.bytes();
  // The table's order is random, so a cycle through too many keys still finds some of them.
  while (bytes_ > max_bytes_) {
    const auto evicted = entries_.begin();
    bytes_ -= evicted->second.bytes();
    entries_.erase(evicted);
  }
  return counted;
}

}  // namespace capstan
