// Keeps commands away from locked keys, and tells when to retry them. A lock belongs to a transaction's branch, or to a
// bulk write that has committed but is not fully applied (docs/internals/model.md, "Transactions" and "Bulk writes").
// Belongs to the shard's worker.
//
// `strong` selects the state with the leader's pending records, instead of the applied one.
#pragma once

#include <cstdlib>
#include <optional>
#include <string>
#include <utility>

#include "server/eval/transaction_rows.h"
#include "server/feed/standby_store.h"
#include "server/shard/bulk/bulk_intents.h"
#include "server/table/command.h"

namespace capstan {

// The branches that own locks in the table.
class LockOwners {
 public:
  // Brings their locks up to date with the leader's term.
  virtual void load_locks() = 0;
  virtual void abort_open() = 0;
  virtual bool any_prepared() const = 0;

 protected:
  ~LockOwners() = default;
};

class LockGate final : private KeyGuard {
 public:
  // Both outlive the guard, which becomes the table's source of stored locks.
  LockGate(ShardState& shard, LockTable& locks)
      : keyspace_(*shard.keyspace), locks_(locks), intents_(shard), clustered_(shard.clustered) {
    locks_.set_stored_locks(intents_);
  }

  // `owners` outlives all further queries.
  void set_owners(LockOwners& owners) { owners_ = &owners; }
  // While a branch evaluates, it is asked instead of the other branches' locks. nullptr ends that.
  void set_branch(KeyGuard* branch) { branch_ = branch; }

  // False: no key is locked, and the other checks may be skipped.
  bool active() const {
    return intents_.may_exist() || locks_.may_exclude_user_keys() || has_transaction_rows(keyspace_);
  }
  BulkIntents& intents() { return intents_; }

  // --- before an evaluation
  bool blocks(const KeyRef& key, bool strong, LockMode mode = LockMode::kShared);
  bool bulk_write_blocks(const KeyRef& key, bool strong);
  // For expiry and eviction: whether a branch has any lock on the key.
  bool is_in_transaction(const KeyRef& key) { return active() && owner_excludes(key, LockMode::kExclusive); }
  // A standby that installs a copy has locked all its keys. This does not make the guard active().
  bool blocks_all() { return wait_if(backup::installs_copy(keyspace_)); }
  // Looks at the keys in the arguments. run() notices any others.
  bool blocks(const CommandSpec& spec, const Call& call, bool strong);
  // The same for a branch's command, which has its own locks.
  bool awaits_bulk_write(const Call& call);
  // Whether a bulk write changes one of its keys. Even a command that may run beside it can queue behind one that
  // waits.
  bool has_bulk_target(const Call& call);

  // As run_data_command(). From the first access to a locked key on, the record's commands only reply an error.
  Outcome run(const CommandSpec& spec, Call& call);

  // --- after an evaluation
  // Whether run() has met a locked key since the last call. The record and its replies must then be discarded.
  bool take_interrupted() { return std::exchange(interrupted_, false); }
  // Only the Raft log may change the key of a bulk write, and only by removing or replacing it.
  bool blocks(const Record& record);
  // Adds the removal of the staging keys whose target the record removes.
  void cancel_overwritten(Effects& effects);

  // --- closing the shard
  void abort_open_branches() { owners_->abort_open(); }
  // Whether a prepared branch or a committed bulk write still has to change keys. The caller then waits as for a lock.
  bool has_unfinished_writes();

  // --- waiting
  // Whether blocked commands should run again: a lock may have ended, or they have to check their timeouts.
  bool should_retry(int64_t now_ms) { return has_waiters_ && take_retry(now_ms); }
  void expect_retry() { wait_if(true); }
  // The same, but only a lock that ends from now on counts, unless other commands wait already.
  void expect_later_retry(int64_t now_ms);
  // A lock has ended, or a proposed record ends one.
  void note_released() { released_ = true; }
  // Commands have lately had to wait, so they should run before a branch takes new locks.
  bool is_contended(int64_t now_ms) const { return has_waiters_ || std::abs(now_ms - retried_ms_) < kRetryIntervalMs; }
  // Whether it was a branch, and no bulk write, that blocked the last command. With `reservations`, younger
  // transactions are kept away from what a branch has denied the command.
  bool take_branch_conflict(LockOwner* reservations);
  // Whether a bulk write has interrupted a branch's command since the last call, at a key that its arguments do not
  // name.
  bool take_bulk_conflict() { return std::exchange(bulk_conflict_, false); }

 private:
  static constexpr int64_t kRetryIntervalMs = 50;
  struct Conflict {
    std::optional<Database> database;
    std::optional<std::string> key;
    LockMode mode = LockMode::kShared;
  };

  void check(const KeyRef& key) override;
  bool binds_branches(bool strong) const { return strong || !clustered_; }
  bool owner_excludes(const LockTarget& target, LockMode mode);
  bool branch_blocks(const LockTarget& target, LockMode mode);
  bool may_be_locked(const KeyRef& key, bool strong);
  bool wait_if(bool blocked);
  bool take_retry(int64_t now_ms);

  lmdb_store::Keyspace& keyspace_;
  LockTable& locks_;
  BulkIntents intents_;
  const bool clustered_;
  LockOwners* owners_ = nullptr;
  KeyGuard* branch_ = nullptr;
  std::optional<Conflict> conflict_;
  bool bulk_conflict_ = false;
  // Of the command in run().
  bool strong_ = false;
  bool needs_elements_ = false;
  bool interrupted_ = false;
  bool has_waiters_ = false;
  bool released_ = false;
  bool copy_seen_ = false;          // by the first waiter
  uint64_t staging_keys_seen_ = 0;  // by the first waiter
  int64_t retried_ms_ = 0;
};

}  // namespace capstan
