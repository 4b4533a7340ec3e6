// Marks keys as lost to damage, and restores them (docs/reference/storage.md). Reads of a lost key fail and records
// skip it, until a record or a state transfer replaces it.
//
// A row in a lost range is an *unverified copy*: intact, but possibly outdated. No command sees it, although the slot
// statistics count it.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string_view>

#include "lmdb-store/keyspace/expiry_index.h"
#include "lmdb-store/keyspace/key_scanner.h"
#include "lmdb-store/keyspace/key_writer.h"
#include "lmdb-store/keyspace/metadata.h"
#include "lmdb-store/keyspace/row_cache.h"

namespace capstan::lmdb_store {

// The digests of some of a bucket's rows in the file, and the digest that the file records for the whole bucket.
struct StoredSum {
  uint64_t rows = 0;
  uint64_t recorded = 0;
  uint64_t next = 0;  // the sort key to continue from; beyond the bucket at its end
};

class DamageTracker {
 public:
  DamageTracker(const Metadata& meta, RowCache& rows, ExpiryIndex& expiry, KeyScanner& scanner, KeyWriter& writer,
                const SlotStatistics& slots, const LogDictionary& logs, LostKeys& lost)
      : meta_(meta),
        rows_(rows),
        expiry_(expiry),
        scanner_(scanner),
        writer_(writer),
        slots_(slots),
        logs_(logs),
        lost_(lost) {}

  // Whether the store has damage of unknown extent.
  bool needs_salvage() const { return rows_.store().damaged(); }
  void report_damage() { rows_.store().report_damage(); }
  bool damaged() const { return needs_salvage() || !lost_.empty(); }

  // --- losing keys
  // Both keep the rows as unverified copies.
  void mark_lost(Database database, std::string_view key) { lost_.add(SortKeyRange::of_key(database, key)); }
  void distrust(SortKeyRange range) { lost_.add(range); }
  // Erases the rows too.
  void install_lost(SortKeyRange range);

  // --- restoring keys
  // Makes the range's rows its content again.
  void forget_lost(SortKeyRange range);
  // Does that if the rows of the ranges add up to `digest`, which proves them current.
  bool restore_if_current(std::span<const SortKeyRange> ranges, uint64_t digest);
  // Records the current digest of all the bucket's lost ranges, and restores them if their rows match it.
  void set_lost_digest(MerkleBucket bucket, uint64_t digest);
  // Restores all unverified copies without a proof. Lost keys without a copy stay lost.
  void trust_copies();

  // --- counts and digests
  // Scans the lost ranges if they have changed since the last call.
  uint64_t unverified_keys(Database database);
  // Rows in the lost ranges have changed, so the next unverified_keys() has to scan.
  void invalidate_counts() { counted_ = {}; }
  // Includes unverified copies. Throws DamagedData.
  uint64_t range_digest(SortKeyRange range);
  // Adds up about `count` rows of the file from a sort key on, within its bucket. Throws DamagedData.
  StoredSum sum_stored(uint64_t from, uint64_t count);

 private:
  RowStanding standing(const KeyTarget& target) const { return standing_of(target.row, target.hash, logs_); }

  const Metadata& meta_;
  RowCache& rows_;
  ExpiryIndex& expiry_;
  KeyScanner& scanner_;
  KeyWriter& writer_;
  const SlotStatistics& slots_;
  const LogDictionary& logs_;
  LostKeys& lost_;
  LostKeys counted_;  // the ranges whose keys unverified_ counts
  std::array<uint64_t, kDatabases> unverified_{};
};

}  // namespace capstan::lmdb_store
