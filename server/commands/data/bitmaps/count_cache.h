// Remembers the counts of HyperLogLogs, since PFCOUNT writes nothing into their headers. A count is reused only for
// exactly the bytes that it came from. So no write, merge or rollback has to tell the cache.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace capstan {

class CountCache {
 public:
  explicit CountCache(size_t max_bytes) : max_bytes_(max_bytes) {}
  static CountCache& of_this_thread();

  // As hyperloglog::count(). A value replaces the earlier one with the same `key_hash`.
  std::optional<uint64_t> count(uint64_t key_hash, std::string_view value);
  size_t bytes() const { return bytes_; }

 private:
  struct Entry {
    std::string value;
    uint64_t count = 0;

    // The table may be half empty.
    size_t bytes() const { return 2 * sizeof(Entry) + value.capacity(); }
  };

  const size_t max_bytes_;
  size_t bytes_ = 0;
  absl::flat_hash_map<uint64_t, Entry> entries_;
};

}  // namespace capstan
