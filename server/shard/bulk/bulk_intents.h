// The stored locks of a shard's lock table. The intent of a committed bulk write locks its target until the last chunk
// is applied (docs/internals/model.md, "Bulk writes"). Deferred elements lock their key in the same way. Belongs to the
// shard's worker.
//
// `strong` selects the state with the leader's pending records, instead of the applied one.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "server/eval/evaluation.h"
#include "server/shard/shard_state.h"

namespace capstan {

class BulkIntents final : public StoredLocks {
 public:
  // `shard` outlives this object.
  explicit BulkIntents(ShardState& shard) : shard_(shard), keyspace_(*shard.keyspace), reader_(keyspace_) {}

  // False: there are no intents.
  bool may_exist() const {
    return keyspace_.slots().keys(kBulkDatabase) != 0 || !keyspace_.lost().empty() ||
           keyspace_.applier().has_deferred();
  }
  bool overlap(const LockTarget& target, bool strong) override;
  // As overlap(), but an unreadable intent counts as a lock.
  bool may_lock(const KeyRef& key, bool strong);
  // Returns the names of the keys for which may_lock() holds, in one database or in all. Returns none if the staging
  // keys cannot be listed; BulkApplier cancels a write whose target is missing.
  std::vector<std::string> targets(std::optional<Database> database, bool strong);
  // Returns the names of all applied staging keys, committed or not. May throw lmdb_store::DamagedData.
  std::vector<std::string> staging_keys();
  // The number of fields in all of these; 0 if it is unknown.
  uint64_t staged_chunks();

 private:
  void begin_reading(bool strong);
  // The database in which the key of that name is locked. Throws lmdb_store::DamagedData if that is unknown.
  std::optional<Database> locked_database(std::string_view name, bool strong);
  bool may_lock(std::optional<Database> database, std::string_view name, bool strong);
  bool is_staging_lost(const KeyRef& staging) const;

  ShardState& shard_;
  lmdb_store::Keyspace& keyspace_;
  Evaluation reader_;
};

}  // namespace capstan
