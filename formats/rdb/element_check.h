// The rules for the elements of one RESTORE payload. An import applies them too, before it sends any.
#pragma once

#include <absl/container/btree_set.h>

#include "base/hash.h"
#include "formats/rdb/format.h"

namespace capstan::rdb {

// Its functions throw FormatError.
class ElementCheck {
 public:
  explicit ElementCheck(uint64_t max_string_bytes) : max_string_bytes_(max_string_bytes) {}

  // Compression and shared field names let a small payload stand for a huge value.
  void charge(size_t bytes) {
    constexpr uint64_t kBytesPerItem = 64;
    decoded_bytes_ += bytes + kBytesPerItem;
    require(decoded_bytes_ / 4 <= max_string_bytes_,
            "the value expands to over 4 times proto-max-bulk-len; raise that, or use capstan-admin import for a "
            "collection");
  }

  void require_unique(std::string_view id) {
    require(id_hashes_.emplace(hash64(id), hash64(id, 1)).second, "duplicate element");
  }
  uint64_t memory_bytes() const { return id_hashes_.size() * 3 * sizeof(uint64_t); }

 private:
  uint64_t max_string_bytes_;
  uint64_t decoded_bytes_ = 0;
  absl::btree_set<std::pair<uint64_t, uint64_t>> id_hashes_;  // a hash table would stall the worker as it grows
};

}  // namespace capstan::rdb
