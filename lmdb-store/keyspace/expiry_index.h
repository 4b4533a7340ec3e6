// Finds keys whose TTL has passed, and hashes with a field that has expired. A key has an entry for its TTL, and one
// for the first deadline of its fields. The entries of dirty rows are kept here, and LMDB's table `expiry` has the
// others.
//
// Most rows are flushed or changed again long before they expire. So an entry that is not due soon is deferred: only
// the earliest such time of each dirty bucket is noted, and the bucket's rows are read when that time is near.
#pragma once

#include <absl/container/btree_set.h>
#include <absl/functional/function_ref.h>

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "lmdb-store/keyspace/discarded.h"
#include "lmdb-store/keyspace/key_reader.h"
#include "lmdb-store/keyspace/row_fetcher.h"

namespace capstan::lmdb_store {

class ExpiryIndex {
 public:
  using KeyFilter = absl::FunctionRef<bool(Database, std::string_view)>;

  ExpiryIndex(const RowCache& rows, RowFetcher& fetcher, const KeyReader& reader, const LogDictionary& logs,
              const LostKeys& lost)
      : rows_(rows), fetcher_(fetcher), reader_(reader), logs_(logs), lost_(lost) {}

  // Appends up to `count` keys with an entry before now_ms, with up to about 1 MiB of names. Returns true if there
  // may be more. A key that is unchanged since its flush is offered only once until rewind(), even if it is skipped.
  bool expired_keys(
      int64_t now_ms, size_t count, std::vector<std::pair<Database, std::string>>& out,
      KeyFilter skip = [](Database, std::string_view) { return false; });
  // The search of LMDB's table cannot go on until its next rows are in the page cache.
  bool is_fetching() const { return fetch_.is_running(); }
  void rewind() { position_.clear(); }
  // Searches leave out the entries before this time. Call rewind() after lowering it.
  void set_floor(int64_t at_ms) { floor_ms_ = at_ms; }
  // A lower bound of the TTLs that expired_keys() has yet to report; INT64_MAX only if there are none.
  int64_t next_expiry_ms(int64_t now_ms);
  // Passes on the keys with an entry at or after from_ms and before end_ms, until `take` refuses one. Returns whether
  // it has. Throws DamagedData. A range that begins before the year 2109 may have to read all dirty rows.
  bool visit_between(int64_t from_ms, int64_t end_ms, KeyFilter take);
  bool any_between(int64_t from_ms, int64_t end_ms) {
    return visit_between(from_ms, end_ms, [](Database, std::string_view) { return false; });
  }
  // Makes a slice of the deferred entries that are due soon, so that searches need not. Returns true if more are left.
  bool prepare(int64_t now_ms);
  // The entries that take memory.
  size_t size() const { return unflushed_.size(); }
  // The number of TTLs set since the start, and of fields that got a deadline.
  uint64_t ttl_writes() const { return ttl_writes_; }

  void note_written(uint64_t sort_key, const RowStanding& before, const RowStanding& after) {
    if (before.is_indexed() || after.is_indexed()) update(sort_key, before, after);
  }
  // A key row became clean, so LMDB has its TTL.
  void note_flushed(const TableRow& row);
  // Dropping all databases takes constant time, and leaves the entries to free_discarded().
  void drop_databases(DatabaseSet databases);
  // Frees up to `count` entries. Returns true if more are left.
  bool free_discarded(size_t count) { return discarded_.free(count); }

 private:
  using Entries = absl::btree_set<std::pair<int64_t, uint64_t>>;  // TTL and sort key
  using BucketTimes = std::array<int64_t, DirtySet::kBucketsPerDatabase>;

  void update(uint64_t sort_key, const RowStanding& before, const RowStanding& after);
  void add(int64_t at_ms, uint64_t sort_key, bool may_defer);
  int64_t& deferred_from(size_t bucket);
  bool is_small(size_t bucket) const;
  // Reads the buckets with a deferred time before end_ms, until they had `max_rows` rows.
  void read_buckets(int64_t end_ms, size_t max_rows);
  size_t read_bucket(size_t bucket);
  // Both pass expired keys to `take` until it refuses one, and return the TTL at which they stopped.
  int64_t take_unflushed(int64_t now_ms, KeyFilter take);
  int64_t take_stored(int64_t now_ms, size_t max_entries, KeyFilter take);
  bool is_fetched(std::string_view entry_key, int64_t now_ms);
  std::optional<StoredRow> read_if_due(ReadView& view, const StoredRow& entry, int64_t now_ms) const;

  const RowCache& rows_;
  RowFetcher& fetcher_;
  const KeyReader& reader_;
  const LogDictionary& logs_;
  const LostKeys& lost_;
  Entries unflushed_;
  Discarded<Entries> discarded_;
  int64_t horizon_ms_ = 0;  // earlier times are no longer deferred
  // Lower bounds of the deferred times, by bucket and of all; INT64_MAX: none.
  std::array<std::unique_ptr<BucketTimes>, kDatabases> deferred_;
  int64_t first_deferred_ms_ = INT64_MAX;
  std::string position_;  // where the search of LMDB's table continues
  int64_t floor_ms_ = INT64_MIN;
  PolledFetch fetch_;
  // The first and the last entry whose rows were fetched. A running fetch owns it.
  std::shared_ptr<std::pair<std::string, std::string>> fetched_;
  uint64_t ttl_writes_ = 0;
};

}  // namespace capstan::lmdb_store
