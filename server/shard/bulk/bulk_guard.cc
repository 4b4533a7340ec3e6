#include "server/shard/bulk/bulk_guard.h"

#include <algorithm>
#include <cstdlib>

#include "server/eval/bulk_format.h"
#include "server/table/key_positions.h"
#include "server/table/run_command.h"

namespace capstan {
namespace {

// From the commit record on, a key has its final existence and type.
bool ignores_elements(const CommandSpec& spec) {
  constexpr std::string_view kNames[] = {"dbsize", "del",       "exists", "flushall", "flushdb",
                                         "keys",   "randomkey", "scan",   "type",     "unlink"};
  return std::find(std::begin(kNames), std::end(kNames), spec.name) != std::end(kNames);
}

}  // namespace

std::vector<std::string> BulkGuard::staging_keys() {
  constexpr size_t kKeysPerScan = 256;
  std::vector<std::string> names;
  if (keyspace_.slots().keys(kBulkDatabase) == 0) return names;
  std::vector<lmdb_store::ScannedKey> found;
  uint64_t position = 0;
  do {
    keyspace_.scanner().scan(kBulkDatabase, position, kKeysPerScan, lmdb_store::kEverything, found, position);
  } while (position != 0);
  for (auto& key : found) names.push_back(std::move(key.name));
  return names;
}

// A wider lost range does not show that a staging key existed, and must not make every other key unreadable.
bool BulkGuard::is_staging_lost(const KeyRef& staging) const {
  if (!keyspace_.lost().contains_key(staging.database, staging.name)) return false;
  const uint64_t at = lmdb_store::sort_key(staging.database, slot_of(staging.name), staging.hash);
  return !keyspace_.lost().contains(at - 1) && !keyspace_.lost().contains(at + 1);
}

std::optional<Database> BulkGuard::locked_database(std::string_view name, bool strong) {
  const KeyRef staging(kBulkDatabase, name);
  if (keyspace_.slots().at(kBulkDatabase, slot_of(name)).keys == 0 && !is_staging_lost(staging)) return std::nullopt;
  reader_.set_pending(shard_.member ? &shard_.member->pending() : nullptr, nullptr);
  reader_.begin(strong, 0, {{}, {}, keyspace_.meta().applied()});
  reader_.read_at_once(true);
  const std::optional<BulkIntent> intent = BulkIntent::read(reader_, staging);
  return intent ? std::optional(intent->database) : std::nullopt;
}

bool BulkGuard::may_be_locked(Database database, std::string_view name, bool strong) try {
  return database < kUserDatabases && locked_database(name, strong) == database;
} catch (const lmdb_store::DamagedData&) {
  return true;
}

void BulkGuard::check(const KeyRef& key) {
  if (key.database < kUserDatabases && locked_database(key.name, strong_) == key.database) throw KeyBusy();
}

bool BulkGuard::blocks(const KeyRef& key, bool strong) try {
  return wait_if(active() && locked_database(key.name, strong) == key.database);
} catch (const lmdb_store::DamagedData&) {
  return false;  // run() reports it
}

bool BulkGuard::blocks(const CommandSpec& spec, const Call& call, bool strong) {
  if (!active() || ignores_elements(spec)) return false;
  bool blocked = false;
  for_each_key(spec, call.args, [&](size_t i) { blocked = blocked || blocks(call.key(i), strong); });
  return blocked;
}

Outcome BulkGuard::run(const CommandSpec& spec, Call& call) {
  Evaluation& evaluation = call.eval();
  const size_t reply_start = call.reply().position();
  strong_ = evaluation.log().agreed();
  // The commands of a script come here one by one.
  const bool checked = !ignores_elements(spec) && (spec.flags & kScripting) == 0;
  evaluation.set_guard(checked ? this : nullptr);
  Outcome outcome = Outcome::kDone;
  try {
    if (!interrupted_) outcome = run_data_command(spec, call);
  } catch (const KeyBusy&) {
    evaluation.conflicts().reset();
    interrupted_ = wait_if(true);
  }
  evaluation.set_guard(nullptr);
  if (!interrupted_) return outcome;
  call.reply().out().truncate(reply_start);
  return reply_error(call, "TRYAGAIN a key is locked");
}

std::vector<std::string> BulkGuard::cleared_targets(const Record& record) try {
  if (record.clears.empty()) return {};
  std::vector<std::string> names = staging_keys();
  std::erase_if(names, [&](const std::string& name) {
    return std::none_of(record.clears.begin(), record.clears.end(),
                        [&](Database database) { return may_be_locked(database, name, record.dot.log.agreed()); });
  });
  return names;
} catch (const lmdb_store::DamagedData&) {
  return {};  // BulkApplier cancels a write whose target is missing
}

bool BulkGuard::blocks(const Record& record) {
  const bool strong = record.dot.log.agreed();
  const auto forbidden = [&](const KeyEffect& effect) {
    return !(strong && effect.remove) && may_be_locked(effect.database, effect.key, strong);
  };
  return wait_if(std::any_of(record.keys.begin(), record.keys.end(), forbidden) ||
                 (!strong && !cleared_targets(record).empty()));
}

void BulkGuard::cancel_overwritten(Effects& effects) {
  const Record& record = effects.record();
  if (!record.dot.log.agreed()) return;
  std::vector<std::string> names = cleared_targets(record);
  for (const KeyEffect& effect : record.keys) {
    if (effect.remove && may_be_locked(effect.database, effect.key, true)) names.emplace_back(effect.key);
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
