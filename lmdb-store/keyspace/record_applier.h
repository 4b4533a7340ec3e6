// Applies records to a keyspace: first their clears, then their keys, and then it advances the clock.
#pragma once

#include <cstdint>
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
  RecordApplier(Metadata& meta, KeyWriter& writer, KeyJoin& join, Salvager& salvager, DatabaseClearer& clearer,
                const SlotStatistics& slots, LostKeys& lost)
      : meta_(meta), writer_(writer), join_(join), salvager_(salvager), clearer_(clearer), slots_(slots), lost_(lost) {}

  // The caller ensures causal order (model, rule 1). Missing rows are read on this thread, and a key that cannot be
  // read becomes lost. Views in the record must not point into the rows of the keys that it changes.
  void apply(const Record& record, Replay replay);
  // Grows whenever a database is cleared.
  uint64_t clears() const { return clears_; }
  // Reports the digest changes of all further records to `history`; nullptr ends that.
  void record_digests(DigestHistory* history) { history_ = history; }
  // All keys were erased without a record. That counts as a clear, and ends record_digests().
  void note_all_erased();

  // --- partial rebuilds: records skip the keys of stale buckets, which the rebuild is going to replace
  // Precondition: a rebuild is under way.
  void set_stale(MerkleBucket bucket, bool stale);
  // Keys below this sort key are current again, even in a stale bucket.
  void set_stale_from(uint64_t sort_key) { stale_from_ = sort_key; }
  void clear_stale();

 private:
  void apply_as(const Record& record, const RecordHead& head, Replay replay);
  void apply_as_evaluated(const Record& record, Replay replay);
  void apply_clears(const Record& record, const Clock& context);
  void apply_watched(const Record& record, const RecordHead& head, Replay replay);
  void apply_key(const KeyEffect& effect, const RecordHead& head, Replay replay);
  void apply_to_lost(const KeyEffect& effect, const RecordHead& head, Replay replay);

  Metadata& meta_;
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
};

}  // namespace capstan::lmdb_store
