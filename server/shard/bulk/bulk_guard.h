// Keeps commands away from keys that have an exclusive lock in the shard's lock table, and tells when to retry them.
// Such a key belongs to a bulk write that has committed but is not fully applied (docs/model.md, "Bulk writes").
// Belongs to the shard's worker.
//
// `strong` selects the state with the leader's pending records, instead of the applied one.
#pragma once

#include <utility>

#include "server/backup/standby_store.h"
#include "server/shard/bulk/bulk_intents.h"
#include "server/table/command.h"

namespace capstan {

class BulkGuard final : private KeyGuard {
 public:
  // Both outlive the guard, which becomes the table's source of stored locks.
  BulkGuard(ShardState& shard, LockTable& locks) : keyspace_(*shard.keyspace), locks_(locks), intents_(shard) {
    locks_.set_stored_locks(intents_);
  }

  // False: no key has an exclusive lock, and the other checks may be skipped.
  bool active() const { return intents_.may_exist() || locks_.holds_exclusive_user_lock(); }
  BulkIntents& intents() { return intents_; }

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
  bool may_be_locked(const KeyRef& key, bool strong);
  bool wait_if(bool blocked);
  bool take_retry(int64_t now_ms);

  lmdb_store::Keyspace& keyspace_;
  LockTable& locks_;
  BulkIntents intents_;
  bool strong_ = false;  // of the command in run()
  bool interrupted_ = false;
  bool has_waiters_ = false;
  bool released_ = false;
  bool copy_seen_ = false;          // by the first waiter
  uint64_t staging_keys_seen_ = 0;  // by the first waiter
  int64_t retried_ms_ = 0;
};

}  // namespace capstan
