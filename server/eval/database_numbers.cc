#include "server/eval/database_numbers.h"

#include <algorithm>

#include "base/check.h"

namespace capstan {
namespace {

std::optional<DatabaseMap> map_in(const KeyState& row) {
  const ElementState* const text = row.find(ElementKind::kString);
  return text != nullptr ? DatabaseMap::parse(text->versions[0].value) : std::nullopt;
}

// A wide range of unknown keys is no sign that databases were ever swapped, unless the row's slot had a digest.
bool has_lost_map(const lmdb_store::LostKeys& lost) {
  const auto row = lmdb_store::SortKeyRange::of_key(kFunctionDatabase, kDatabaseMapKey);
  if (!lost.contains(row.first)) return false;
  const bool is_named = !lost.contains(row.first - 1) && !lost.contains(row.first + 1);
  return is_named || lost.digest(lmdb_store::sort_key_bucket(row.first)).value_or(0) != 0;
}

}  // namespace

bool changes_database_map(const Record& record) {
  return std::ranges::any_of(record.keys, [](const KeyEffect& key) { return is_database_map(key.database, key.key); });
}

void AppliedDatabaseMap::load() {
  std::optional<DatabaseMap> map = DatabaseMap();
  if (has_lost_map(keyspace_.lost())) {
    map.reset();
  } else if (row_digest() == digest_) {
    return;
  } else if (is_stored()) {
    KeyState row;
    map = keyspace_.reader().state_of(kFunctionDatabase, kDatabaseMapKey, row) ? map_in(row) : std::nullopt;
  }
  if (!map) throw lmdb_store::DamagedData("the numbers of the databases are unreadable");
  map_ = *map;
  digest_ = row_digest();
}

std::optional<DatabaseMap> DatabaseNumbers::read(bool strong) try {
  PendingKeys* const pending = strong ? dependencies_.pending_swap() : nullptr;
  const PendingKey* const row = pending != nullptr ? pending->find(kFunctionDatabase, kDatabaseMapKey) : nullptr;
  if (row == nullptr) return applied_.get();
  return row->exists() ? map_in(row->decoded()) : DatabaseMap();
} catch (const lmdb_store::DamagedData&) {
  return std::nullopt;
}

void DatabaseNumbers::swap(Database first, Database second) {
  CHECK(writes_.strong, "database numbers rule 3: no weak write changes the map");
  DatabaseMap& map = writes_.databases.emplace(current());
  map.swap(first, second);
  Effects& effects = writes_.effects;
  effects.remove(kFunctionDatabase, kDatabaseMapKey);
  if (!map.is_identity()) effects.element(kFunctionDatabase, kDatabaseMapKey, {.value = effects.keep(map.text())});
}

}  // namespace capstan
