#include "server/shard/bulk/bulk_intents.h"

#include <utility>

#include "server/eval/bulk_format.h"

namespace capstan {

std::vector<std::string> BulkIntents::staging_keys() {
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

uint64_t BulkIntents::staged_chunks() try {
  uint64_t chunks = 0;
  for (const std::string& name : staging_keys()) {
    begin_reading(false);
    chunks += reader_.collections().find(KeyRef(kBulkDatabase, name), ElementKind::kField).size;
  }
  return chunks;
} catch (const lmdb_store::DamagedData&) {
  return 0;
}

void BulkIntents::begin_reading(bool strong) {
  reader_.dependencies().attach(shard_.member ? &shard_.member->pending() : nullptr, nullptr);
  reader_.begin(strong, 0, {{}, {}, keyspace_.meta().applied()});
  reader_.rows().read_at_once(true);
}

// A wider lost range does not show that a staging key existed, and must not make every other key unreadable.
bool BulkIntents::is_staging_lost(const KeyRef& staging) const {
  if (!keyspace_.lost().contains_key(staging.database, staging.name)) return false;
  const uint64_t at = lmdb_store::sort_key(staging.database, slot_of(staging.name), staging.hash);
  return !keyspace_.lost().contains(at - 1) && !keyspace_.lost().contains(at + 1);
}

std::optional<Database> BulkIntents::locked_database(std::string_view name, bool strong) {
  const KeyRef staging(kBulkDatabase, name);
  if (keyspace_.slots().at(kBulkDatabase, slot_of(name)).keys == 0 && !is_staging_lost(staging)) return std::nullopt;
  begin_reading(strong);
  const std::optional<BulkIntent> intent = BulkIntent::read(reader_, staging);
  return intent ? std::optional(intent->database) : std::nullopt;
}

bool BulkIntents::overlap(const LockTarget& target, bool strong) {
  if (!may_exist()) return false;
  if (keyspace_.applier().defers(target.database, target.key ? std::optional(target.key->name) : std::nullopt))
    return true;
  if (!target.key) return !targets(target.database, strong).empty();
  return target.database < kUserDatabases && locked_database(target.key->name, strong) == target.database;
}

bool BulkIntents::may_lock(const KeyRef& key, bool strong) { return may_lock(key.database, key.name, strong); }

bool BulkIntents::may_lock(std::optional<Database> database, std::string_view name, bool strong) try {
  if (database >= kUserDatabases) return false;
  const std::optional<Database> locked = locked_database(name, strong);
  return locked && (!database || locked == database);
} catch (const lmdb_store::DamagedData&) {
  return true;
}

std::vector<std::string> BulkIntents::targets(std::optional<Database> database, bool strong) try {
  std::vector<std::string> names = staging_keys();
  std::erase_if(names, [&](const std::string& name) { return !may_lock(database, name, strong); });
  return names;
} catch (const lmdb_store::DamagedData&) {
  return {};
}

}  // namespace capstan
