// Keeps commands away from keys whose bulk write has committed but is not fully applied (docs/model.md, "Bulk writes").
// The locks are the intents in the keyspace, so they hold on every replica and after a restart. Belongs to the shard's
// worker.
//
// `strong` selects the state with the leader's pending records, instead of the applied one.
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "server/backup/standby_store.h"
#include "server/shard/shard_state.h"
#include "server/table/command.h"

namespace capstan {

class BulkGuard final : private KeyGuard {
 public:
  // `shard` outlives the guard.
  explicit BulkGuard(ShardState& shard) : shard_(shard), keyspace_(*shard.keyspace), reader_(keyspace_) {}

  // False: no key is locked, and the other checks may be skipped.
  bool active() const { return keyspace_.slots().keys(kBulkDatabase) != 0 || !keyspace_.lost().empty(); }
  // The names of all applied staging keys. May throw lmdb_store::DamagedData.
  std::vector<std::string> staging_keys();

  // --- before an evaluation
  bool blocks(const KeyRef& key, bool strong);
  // A standby that installs a copy has locked all its keys. This does not make the guard active().
  bool blocks_all() { return wait_if(backup::installs_copy(keyspace_)); }
  // Looks at the keys in the arguments. run() notices any others.
  bool blocks(const CommandSpec& spec, const Call& call, bool strong);

  // As run_data_command(). From the first access to a locked key on, the record's commands only reply an error.
  Outcome run(const CommandSpec& spec, Call& call);

  // --- after an evaluation
  // Whether run() has met a locked key since the last call. The record and its replies must then be discarded.
  bool take_interrupted() { return std::exchange(interrupted_, false); }
  // Only the Raft log may change a locked key, and only by removing or replacing it.
  bool blocks(const Record& record);
  // Adds the removal of the staging keys whose target the record removes.
  void cancel_overwritten(Effects& effects);

  // Whether blocked commands should run again: a lock may have ended, or they have to check their timeouts.
  bool should_retry(int64_t now_ms) { return has_waiters_ && take_retry(now_ms); }
  // A proposed record ends a lock.
  void note_released() { released_ = true; }

 private:
  void check(const KeyRef& key) override;
  // The database in which the key of that name is locked. Throws lmdb_store::DamagedData if that is unknown.
  std::optional<Database> locked_database(std::string_view name, bool strong);
  bool is_staging_lost(const KeyRef& staging) const;
  bool may_be_locked(Database database, std::string_view name, bool strong);
  std::vector<std::string> cleared_targets(const Record& record);
  bool wait_if(bool blocked);
  bool take_retry(int64_t now_ms);

  ShardState& shard_;
  lmdb_store::Keyspace& keyspace_;
  Evaluation reader_;
  bool strong_ = false;  // of the command in run()
  bool interrupted_ = false;
  bool has_waiters_ = false;
  bool released_ = false;
  bool copy_seen_ = false;          // by the first waiter
  uint64_t staging_keys_seen_ = 0;  // by the first waiter
  int64_t retried_ms_ = 0;
};

}  // namespace capstan
