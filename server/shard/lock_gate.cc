#include "server/shard/lock_gate.h"

#include <algorithm>
#include <cstdlib>
#include <string>
#include <vector>

#include "server/table/key_positions.h"
#include "server/table/run_command.h"

namespace capstan {

bool LockGate::may_be_locked(const KeyRef& key, bool strong) try {
  return key.database < kUserDatabases && locks_.excludes(key, strong);
} catch (const lmdb_store::DamagedData&) {
  return true;
}

// If the locks cannot be loaded, every key counts as locked.
bool LockGate::owner_excludes(const LockTarget& target, LockMode mode) try {
  if (owners_ != nullptr) owners_->load_locks();
  return locks_.owner_excludes(target, mode);
} catch (const lmdb_store::DamagedData&) {
  return true;
}

bool LockGate::branch_blocks(const LockTarget& target, LockMode mode) {
  if (target.database >= kUserDatabases && target.database != kSessionDatabase) return false;
  if (!owner_excludes(target, mode)) return false;
  conflict_ = {target.database, target.key ? std::optional<std::string>(target.key->name) : std::nullopt, mode};
  return true;
}

bool LockGate::take_branch_conflict(LockOwner* reservations) {
  const std::optional<Conflict> conflict = std::exchange(conflict_, std::nullopt);
  if (conflict && conflict->database && reservations != nullptr) {
    const LockTarget target = conflict->key ? LockTarget(KeyRef(*conflict->database, *conflict->key))
                                            : LockTarget::whole_database(*conflict->database);
    locks_.reserve(target, conflict->mode, *reservations);
  }
  // A branch that has locked the target of a bulk write waits for that write too.
  return conflict && !(conflict->key && bulk_write_blocks({*conflict->database, *conflict->key}, true));
}

void LockGate::check(const KeyRef& key) try {
  if (key.database >= kUserDatabases) return;
  const lmdb_store::BlockingReads may_load_locks;
  if (branch_ != nullptr) {
    branch_->check(key);
  } else if (strong_ && branch_blocks(key, LockMode::kShared)) {
    throw KeyBusy();
  }
  if (needs_elements_ && locks_.excludes(key, strong_)) throw KeyBusy();
} catch (const KeyBusy&) {
  // The branch may have met the lock of another request that waits for the bulk write.
  bulk_conflict_ = branch_ != nullptr && bulk_write_blocks(key, strong_);
  throw;
}

bool LockGate::bulk_write_blocks(const KeyRef& key, bool strong) try {
  return key.database < kUserDatabases && locks_.excludes(key, strong);
} catch (const lmdb_store::DamagedData&) {
  return false;  // run() reports it
}

bool LockGate::blocks(const KeyRef& key, bool strong, LockMode mode) {
  return wait_if(active() && ((binds_branches(strong) && branch_blocks(key, mode)) || bulk_write_blocks(key, strong)));
}

bool LockGate::blocks(const CommandSpec& spec, const Call& call, bool strong) {
  if (!active()) return false;
  const LockMode mode = (spec.flags & kWrite) != 0 ? LockMode::kExclusive : LockMode::kShared;
  bool blocked = false;
  for_each_key(spec, call.args, [&](size_t i) {
    const KeyRef key = call.key(i);
    blocked = blocked || (binds_branches(strong) && branch_blocks(key, mode)) ||
              (!spec.is(kIgnoresElements) && bulk_write_blocks(key, strong));
  });
  return wait_if(blocked);
}

bool LockGate::awaits_bulk_write(const Call& call) { return !call.spec->is(kIgnoresElements) && has_bulk_target(call); }

bool LockGate::has_bulk_target(const Call& call) {
  if (!intents_.may_exist()) return false;
  bool blocked = false;
  for_each_key(*call.spec, call.args, [&](size_t i) { blocked = blocked || bulk_write_blocks(call.key(i), true); });
  return blocked;
}

Outcome LockGate::run(const CommandSpec& spec, Call& call) {
  Evaluation& evaluation = call.eval();
  const size_t reply_start = call.reply().position();
  strong_ = evaluation.log().agreed();
  needs_elements_ = !spec.is(kIgnoresElements);
  // A scan shows the keys as they are before the open transactions. The commands of a script come here one by one.
  const bool checked = !spec.is(kSpansKeyspace) && (spec.flags & kScripting) == 0;
  evaluation.view().set_guard(checked ? this : nullptr);
  Outcome outcome = Outcome::kDone;
  try {
    if (!interrupted_) outcome = run_data_command(spec, call);
  } catch (const KeyBusy&) {
    evaluation.conflicts().reset();
    interrupted_ = wait_if(true);
  }
  evaluation.view().set_guard(nullptr);
  if (!interrupted_) return outcome;
  call.reply().out().truncate(reply_start);
  return reply_error(call, "TRYAGAIN a key is locked");
}

bool LockGate::blocks(const Record& record) {
  const bool strong = record.dot.log.agreed();
  const auto is_forbidden = [&](const KeyEffect& effect) {
    const KeyRef key(effect.database, effect.key);
    return (strong && branch_blocks(key, LockMode::kExclusive)) ||
           (!(strong && effect.remove) && may_be_locked(key, strong));
  };
  const auto has_lock = [&](Database database) {
    const LockTarget target = LockTarget::whole_database(database);
    return strong ? branch_blocks(target, LockMode::kExclusive) : locks_.excludes(target, strong);
  };
  return wait_if(std::ranges::any_of(record.keys, is_forbidden) || std::ranges::any_of(record.clears, has_lock));
}

void LockGate::cancel_overwritten(Effects& effects) {
  const Record& record = effects.record();
  if (!record.dot.log.agreed() || !intents_.may_exist()) return;
  std::vector<std::string> names;
  for (const Database database : record.clears) {
    for (std::string& name : intents_.targets(database, true)) names.push_back(std::move(name));
  }
  for (const KeyEffect& effect : record.keys) {
    if (effect.remove && intents_.may_lock({effect.database, effect.key}, true)) names.emplace_back(effect.key);
  }
  for (const std::string& name : names) effects.remove(kBulkDatabase, effects.keep(name));
  released_ |= !names.empty();
}

// Damage can keep such writes from ever ending, and a restore is its remedy.
bool LockGate::has_unfinished_writes() try {
  owners_->load_locks();
  conflict_ = owners_->any_prepared() ? std::optional(Conflict()) : std::nullopt;
  return wait_if(conflict_ || (!keyspace_.damage().damaged() && !intents_.targets(std::nullopt, true).empty()));
} catch (const lmdb_store::DamagedData&) {
  return false;
}

bool LockGate::wait_if(bool blocked) {
  if (!blocked || std::exchange(has_waiters_, true)) return blocked;
  staging_keys_seen_ = keyspace_.slots().keys(kBulkDatabase);
  copy_seen_ = backup::installs_copy(keyspace_);
  return true;
}

void LockGate::expect_later_retry(int64_t now_ms) {
  if (has_waiters_) return;
  expect_retry();
  released_ = false;
  retried_ms_ = now_ms;
}

bool LockGate::take_retry(int64_t now_ms) {
  const bool changed = std::exchange(released_, false) || keyspace_.slots().keys(kBulkDatabase) != staging_keys_seen_ ||
                       backup::installs_copy(keyspace_) != copy_seen_;
  if (!changed && std::abs(now_ms - retried_ms_) < kRetryIntervalMs) return false;
  retried_ms_ = now_ms;
  has_waiters_ = false;
  return true;
}

}  // namespace capstan
