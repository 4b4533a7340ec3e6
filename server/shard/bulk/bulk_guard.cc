#include "server/shard/bulk/bulk_guard.h"

#include <algorithm>
#include <cstdlib>
#include <string>
#include <vector>

#include "server/table/key_positions.h"
#include "server/table/run_command.h"

namespace capstan {

bool BulkGuard::may_be_locked(const KeyRef& key, bool strong) try {
  return key.database < kUserDatabases && locks_.excludes(key, strong);
} catch (const lmdb_store::DamagedData&) {
  return true;
}

void BulkGuard::check(const KeyRef& key) {
  if (key.database < kUserDatabases && locks_.excludes(key, strong_)) throw KeyBusy();
}

bool BulkGuard::blocks(const KeyRef& key, bool strong) try {
  return wait_if(active() && locks_.excludes(key, strong));
} catch (const lmdb_store::DamagedData&) {
  return false;  // run() reports it
}

bool BulkGuard::blocks(const CommandSpec& spec, const Call& call, bool strong) {
  if (!active() || spec.is(kIgnoresElements)) return false;
  bool blocked = false;
  for_each_key(spec, call.args, [&](size_t i) { blocked = blocked || blocks(call.key(i), strong); });
  return blocked;
}

Outcome BulkGuard::run(const CommandSpec& spec, Call& call) {
  Evaluation& evaluation = call.eval();
  const size_t reply_start = call.reply().position();
  strong_ = evaluation.log().agreed();
  // The commands of a script come here one by one.
  const bool checked = !spec.is(kIgnoresElements) && (spec.flags & kScripting) == 0;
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

bool BulkGuard::blocks(const Record& record) {
  const bool strong = record.dot.log.agreed();
  const auto is_forbidden = [&](const KeyEffect& effect) {
    return !(strong && effect.remove) && may_be_locked({effect.database, effect.key}, strong);
  };
  const auto has_lock = [&](Database database) {
    return locks_.excludes(LockTarget::whole_database(database), strong);
  };
  return wait_if(std::ranges::any_of(record.keys, is_forbidden) ||
                 (!strong && std::ranges::any_of(record.clears, has_lock)));
}

void BulkGuard::cancel_overwritten(Effects& effects) {
  const Record& record = effects.record();
  if (!record.dot.log.agreed()) return;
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

bool BulkGuard::wait_if(bool blocked) {
  if (!blocked || std::exchange(has_waiters_, true)) return blocked;
  staging_keys_seen_ = keyspace_.slots().keys(kBulkDatabase);
  copy_seen_ = backup::installs_copy(keyspace_);
  return true;
}

bool BulkGuard::take_retry(int64_t now_ms) {
  constexpr int64_t kRetryIntervalMs = 50;
  const bool changed = std::exchange(released_, false) || keyspace_.slots().keys(kBulkDatabase) != staging_keys_seen_ ||
                       backup::installs_copy(keyspace_) != copy_seen_;
  if (!changed && std::abs(now_ms - retried_ms_) < kRetryIntervalMs) return false;
  retried_ms_ = now_ms;
  has_waiters_ = false;
  return true;
}

}  // namespace capstan
