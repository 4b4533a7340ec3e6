// Finds keys whose TTL has passed. The TTLs of dirty rows are kept here, and LMDB's table `expiry` has the others.
#pragma once

#include <absl/container/btree_set.h>
#include <absl/functional/function_ref.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "lmdb-store/keyspace/key_reader.h"
#include "lmdb-store/keyspace/row_cache.h"

namespace capstan::lmdb_store {

class ExpiryIndex {
 public:
  using KeyFilter = absl::FunctionRef<bool(Database, std::string_view)>;

  ExpiryIndex(const RowCache& rows, const KeyReader& reader, const LogDictionary& logs, const LostKeys& lost)
      : rows_(rows), reader_(reader), logs_(logs), lost_(lost) {}

  // Appends up to `count` keys whose TTL passed before now_ms, with up to about 1 MiB of names. Returns true if there
  // may be more. A key that is unchanged since its flush is offered only once until rewind(), even if it is skipped.
  bool expired_keys(
      int64_t now_ms, size_t count, std::vector<std::pair<Database, std::string>>& out,
      KeyFilter skip = [](Database, std::string_view) { return false; });
  void rewind() { position_.clear(); }
  // A lower bound of the TTLs that expired_keys() has yet to report; INT64_MAX if there are none.
  int64_t next_expiry_ms(int64_t now_ms);
  // Whether a key expires at or after from_ms, and before end_ms. Throws DamagedData.
  bool any_between(int64_t from_ms, int64_t end_ms) const;
  // The number of TTLs set since the start.
  uint64_t ttl_writes() const { return ttl_writes_; }

  // A key row was written, and had and has these TTLs.
  void note_written(uint64_t sort_key, int64_t before_ms, int64_t after_ms) {
    if (before_ms != kNeverExpires || after_ms != kNeverExpires) update(sort_key, before_ms, after_ms);
  }
  // A key row became clean, so LMDB has its TTL.
  void note_flushed(const TableRow& row);
  void drop_databases(DatabaseSet databases);
  void clear() { unflushed_.clear(); }

 private:
  void update(uint64_t sort_key, int64_t before_ms, int64_t after_ms);
  // Both pass expired keys to `take` until it refuses one, and return the TTL at which they stopped.
  int64_t take_unflushed(int64_t now_ms, KeyFilter take);
  int64_t take_stored(int64_t now_ms, size_t max_entries, KeyFilter take);
  std::optional<StoredRow> read_if_expired(ReadView& view, std::string_view row_key, int64_t now_ms) const;

  const RowCache& rows_;
  const KeyReader& reader_;
  const LogDictionary& logs_;
  const LostKeys& lost_;
  absl::btree_set<std::pair<int64_t, uint64_t>> unflushed_;  // TTL and sort key
  std::string position_;                                     // where the search of LMDB's table continues
  uint64_t ttl_writes_ = 0;
};

}  // namespace capstan::lmdb_store
