// The two checksums in front of every value from format 3 on (FORMAT.md, "Checksums"). The key has its own, so that a
// look-up can trust a neighbouring key without reading that key's value. They also tell whether it is compressed.
#pragma once

#include <string_view>

#include "base/bytes.h"
#include "base/hash.h"
#include "lmdb-store/backend/store.h"

namespace capstan::lmdb_store {

// `stored` is always the whole LMDB value: the checksums, then the caller's bytes.
class EntryChecksum {
 public:
  static constexpr size_t kBytes = 8;

  EntryChecksum() = default;
  EntryChecksum(Table table, std::string_view key, size_t stored_bytes)
      : key_hash_(hash64(key, uint64_t{stored_bytes} << 8 | static_cast<uint8_t>(table))) {}

  void write(char* stored, size_t size, bool compressed = false) const {
    store_le(stored, static_cast<uint32_t>(seed(compressed)));
    store_le(stored + sizeof(uint32_t), of_value({stored, size}));
  }
  bool matches_key(std::string_view stored) const {
    return stored.size() >= kBytes &&
           load_le<uint32_t>(stored.data()) == static_cast<uint32_t>(seed(is_compressed(stored)));
  }
  // Precondition of these two: matches_key().
  bool is_compressed(std::string_view stored) const {
    return load_le<uint32_t>(stored.data()) != static_cast<uint32_t>(key_hash_);
  }
  bool matches_value(std::string_view stored) const {
    return load_le<uint32_t>(stored.data() + sizeof(uint32_t)) == of_value(stored);
  }
  bool matches(std::string_view stored) const { return matches_key(stored) && matches_value(stored); }

 private:
  uint64_t seed(bool compressed) const { return compressed ? ~key_hash_ : key_hash_; }
  uint32_t of_value(std::string_view stored) const {
    return static_cast<uint32_t>(hash64(stored.substr(kBytes), seed(is_compressed(stored))));
  }

  uint64_t key_hash_ = 0;
};

}  // namespace capstan::lmdb_store
