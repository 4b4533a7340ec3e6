// The worker's side of a salvage (salvage.h): it starts one, installs the new file, and reconciles the rows in memory
// with the keys that were lost.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "lmdb-store/keyspace/damage_tracker.h"
#include "lmdb-store/keyspace/expiry_index.h"
#include "lmdb-store/keyspace/flusher.h"
#include "lmdb-store/keyspace/key_writer.h"
#include "lmdb-store/keyspace/metadata.h"
#include "lmdb-store/keyspace/row_cache.h"

namespace capstan::lmdb_store {

class Salvage;

class Salvager {
 public:
  Salvager(Metadata& meta, RowCache& rows, ExpiryIndex& expiry, Flusher& flusher, KeyWriter& writer,
           DamageTracker& damage, SlotStatistics& slots, const LogDictionary& logs, LostKeys& lost)
      : meta_(meta),
        rows_(rows),
        expiry_(expiry),
        flusher_(flusher),
        writer_(writer),
        damage_(damage),
        slots_(slots),
        logs_(logs),
        lost_(lost) {}

  // Precondition of these three: no flush job is under way.
  std::unique_ptr<Salvage> begin() const;
  Result<> finish(Salvage& salvage);
  // Runs a whole salvage on this thread.
  Result<> salvage_now();
  // The number of salvages since the start.
  uint64_t salvages() const { return salvages_; }

  // Salvages the store if a key that recovery is about to replay cannot be read. Damage nearby can hide an intact key,
  // which the replay would otherwise mark as lost.
  void prepare_replay(Database database, std::string_view key);
  // Turns prepare_replay() off.
  void end_recovery() { in_recovery_ = false; }

 private:
  void adopt_losses(const Salvage& salvage);
  std::map<MerkleBucket, uint64_t> trusted_buckets(const std::vector<TableRow*>& rows, const Salvage& salvage) const;

  Metadata& meta_;
  RowCache& rows_;
  ExpiryIndex& expiry_;
  Flusher& flusher_;
  KeyWriter& writer_;
  DamageTracker& damage_;
  SlotStatistics& slots_;
  const LogDictionary& logs_;
  LostKeys& lost_;
  uint64_t salvages_ = 0;
  bool in_recovery_ = true;
};

}  // namespace capstan::lmdb_store
