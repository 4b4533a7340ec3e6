// Lists keys in key order, by merging the unflushed rows with those in LMDB.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "lmdb-store/keyspace/flusher.h"
#include "lmdb-store/keyspace/key_reader.h"
#include "lmdb-store/keyspace/row_cache.h"

namespace capstan::lmdb_store {

// A scan position has the slot (14 bits), then the upper 39 bits of the sort key's hash.
inline constexpr unsigned kScanPositionBits = 53;
// As the time of a scan: includes expired keys, unverified copies, and keys that have only a TTL left.
inline constexpr int64_t kEverything = INT64_MIN;

struct ScannedKey {
  std::string name;
  // A scan for kEverything sets none of these.
  ElementKind kind = ElementKind::kString;
  int64_t expire_at_ms = kNeverExpires;
  int64_t first_deadline_ms = kNeverExpires;  // of a hash's fields
  // Only a scan for kEverything sets it, and only if the key row holds the whole value.
  uint64_t value_bytes = 0;
  std::string payload = {};  // for RowCache::borrow(); only a scan with `payload_bytes` sets it
};

class KeyScanner {
 public:
  KeyScanner(RowCache& rows, const KeyReader& reader, Flusher& flusher, const LostKeys& lost)
      : rows_(rows), reader_(reader), flusher_(flusher), lost_(lost) {}

  // Visits at least `count` rows from `position` on, if there are as many, and all rows at the last position. Appends
  // the keys that exist at now_ms. `next` is the position to continue from, or 0 at the end.
  // With `payload_bytes`, a scan for kEverything also copies the stored payloads, and stops once it has that many
  // bytes.
  void scan(Database database, uint64_t position, size_t count, int64_t now_ms, std::vector<ScannedKey>& out,
            uint64_t& next, std::optional<uint64_t> payload_bytes = {});
  // Visits the keys of a range within one database, as kEverything selects them. `visit` may change the keys.
  void for_each_key(SortKeyRange range, absl::FunctionRef<void(Database, std::string_view)> visit);

 private:
  std::vector<TableRow*> changed_rows(size_t bucket, uint64_t from, size_t count, const FlushJob* running);
  void add_if_visible(const StoredRow& row, int64_t now_ms, std::vector<ScannedKey>& out) const;

  RowCache& rows_;
  const KeyReader& reader_;
  Flusher& flusher_;
  const LostKeys& lost_;
};

}  // namespace capstan::lmdb_store
