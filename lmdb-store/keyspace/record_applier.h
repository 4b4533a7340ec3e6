// Applies records to a keyspace: first their clears, then their keys, and then it advances the clock.
#pragma once

#include <cstdint>
#include <list>
#include <vector>

#include "lmdb-store/keyspace/database_clearer.h"
#include "lmdb-store/keyspace/key_join.h"
#include "lmdb-store/keyspace/key_writer.h"
#include "lmdb-store/keyspace/metadata.h"
#include "lmdb-store/keyspace/salvager.h"
#include "quorum/model/record.h"
#include "quorum/repair/digest_history.h"

namespace capstan::lmdb_store {

class RecordApplier {
 public:
  RecordApplier(Metadata& meta, RowCache& rows, KeyWriter& writer, KeyJoin& join, Salvager& salvager,
                DatabaseClearer& clearer, const SlotStatistics& slots, LostKeys& lost)
      : meta_(meta),
        rows_(rows),
        writer_(writer),
        join_(join),
        salvager_(salvager),
        clearer_(clearer),
        slots_(slots),
        lost_(lost) {}

  // The caller ensures causal order (model, rule 1). Missing rows are read on this thread, and a key that cannot be
  // read becomes lost. Views in the record must not point into the rows of the keys that it changes.
  void apply(const Record& record, Replay replay);
  // Grows whenever a database is cleared.
  uint64_t clears() const { return clears_; }
  // Reports the digest changes of all further records to `history`; nullptr ends that.
  void record_digests(DigestHistory* history) {
    if (history != nullptr) finish_all();
    history_ = history;
  }
  // All keys were erased without a record. That counts as a clear, and ends record_digests().
  void note_all_erased();

  // --- deferred elements (docs/internals/model.md, "Large weak writes")
  // apply() may leave a key's packed elements for later. The key's existence, type and TTL are final at once. Whoever
  // needs its elements or digest has to wait, or call finish(). So has a flush.
  bool has_deferred() const { return !deferred_.empty(); }
  // nullopt matches all.
  bool defers(std::optional<Database> database, std::optional<std::string_view> key) const;
  // Joins one slice. Precondition: has_deferred().
  void advance() { join_deferred(deferred_.begin(), deferred_.front().slice); }
  void finish(Database database, std::string_view key) {
    if (has_deferred()) [[unlikely]]
      finish_key(database, key);
  }
  void finish_all();
  // The keys that were completed since the last call.
  std::vector<std::pair<Database, std::string>> take_completed() { return std::exchange(completed_, {}); }

  // --- partial rebuilds: records skip the keys of stale buckets, which the rebuild is going to replace
  // Precondition: a rebuild is under way.
  void set_stale(MerkleBucket bucket, bool stale);
  // Keys below this sort key are current again, even in a stale bucket.
  void set_stale_from(uint64_t sort_key) { stale_from_ = sort_key; }
  void clear_stale();

 private:
  struct Deferred {
    Database database = 0;
    std::string key;
    Dot dot;
    Hlc hlc;
    Clock context;
    std::string bytes;
    uint64_t slice = 0;        // elements
    PackedElements rest = {};  // views `bytes`
  };

  void apply_packed(const KeyEffect& effect, const RecordHead& head, Replay replay);
  bool may_defer(const KeyEffect& effect);
  void join_deferred(std::list<Deferred>::iterator deferred, uint64_t limit);
  void finish_key(Database database, std::string_view key);
  void join_key(const KeyEffect& effect, const RecordHead& head, Replay replay);
  void apply_as(const Record& record, const RecordHead& head, Replay replay);
  void apply_as_evaluated(const Record& record, Replay replay);
  void apply_clears(const Record& record, const Clock& context);
  void apply_many(const Record& record, const RecordHead& head, Replay replay);
  void apply_watched(const Record& record, const RecordHead& head, Replay replay);
  void apply_key(const KeyEffect& effect, const RecordHead& head, Replay replay);
  void apply_to_lost(const KeyEffect& effect, const RecordHead& head, Replay replay);

  Metadata& meta_;
  RowCache& rows_;
  KeyWriter& writer_;
  KeyJoin& join_;
  Salvager& salvager_;
  DatabaseClearer& clearer_;
  const SlotStatistics& slots_;
  LostKeys& lost_;
  DigestHistory* history_ = nullptr;
  std::vector<bool> stale_;  // by bucket; empty outside a partial rebuild
  uint64_t stale_from_ = 0;
  uint64_t clears_ = 0;
  std::list<Deferred> deferred_;  // at most one per key
  std::vector<std::pair<Database, std::string>> completed_;
};

}  // namespace capstan::lmdb_store
