// A chunk of a long string is rewritten under the same key, and no digest covers its bytes. After a lost write, its
// pages may hold an older version with valid checksums. So the table `meta` has a second checksum of each chunk, which
// the same transaction writes (FORMAT.md, "Checksums"). The environment maintains and verifies it for its callers.
#pragma once

#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/hash.h"
#include "lmdb-store/backend/store.h"

namespace capstan::lmdb_store {

inline constexpr std::string_view kChunkChecksumPrefix = "~";  // sorts after the entries that a start needs

inline bool is_chunk(Table table, std::string_view key) {
  return table == Table::kElements && key.size() == sizeof(uint64_t) + sizeof(uint32_t);
}

inline std::string chunk_checksum_key(std::string_view chunk_key) {
  return std::string(kChunkChecksumPrefix).append(chunk_key);
}

inline std::string chunk_checksum(std::string_view chunk) {
  std::string bytes;
  Encoder(bytes).u64(hash64(chunk));
  return bytes;
}

}  // namespace capstan::lmdb_store
