#include "lmdb-store/keyspace/database_clearer.h"

namespace capstan::lmdb_store {

void DatabaseClearer::drop(std::span<const Database> databases) {
  if (!drop_key_by_key(databases)) drop_at_once(databases);
}

// Returns false if a pass over the cached rows of all databases is cheaper, or is necessary.
bool DatabaseClearer::drop_key_by_key(std::span<const Database> databases) try {
  constexpr uint64_t kRowsPerKey = 64;
  uint64_t count = 1;
  for (const Database database : databases) count += slots_.keys(database);
  if (count * kRowsPerKey > rows_.key_rows().size() || damage_.damaged() || meta_.rebuilding()) return false;
  for (const Database database : databases) {
    std::vector<ScannedKey> found;
    uint64_t next = 0;
    scanner_.scan(database, 0, SIZE_MAX, kEverything, found, next);
    for (const ScannedKey& key : found) {
      KeyTarget target = rows_.target(database, key.name);
      writer_.store_state(target, {});
    }
  }
  return true;
} catch (const DamagedData&) {
  return false;
}

// Reads nothing: the next flush erases the databases from LMDB.
void DatabaseClearer::drop_at_once(std::span<const Database> databases) {
  DatabaseSet dropped;
  for (const Database database : databases) {
    dropped.set(database);
    slots_.clear(database);
    lost_.remove(SortKeyRange::of_database(database));
  }
  rows_.clear(dropped, [this](const TableRow& key_row) { chunks_.forget(key_row); });
  collections_.drop_databases(dropped);
  expiry_.drop_databases(dropped);
}

void DatabaseClearer::remove_covered(Database database, const Clock& context) {
  damage_.invalidate_counts();
  lost_.forget_digests(SortKeyRange::of_database(database));
  uint64_t position = 0;
  do {
    std::vector<ScannedKey> keys;
    position = scan_past_damage(database, position, keys);
    for (const ScannedKey& key : keys) remove_covered(database, key.name, context);
  } while (position != 0);
}

void DatabaseClearer::remove_covered(Database database, std::string_view key, const Clock& context) try {
  KeyTarget target = rows_.target(database, key);
  if (!target.present()) return;
  KeyState state;
  reader_.decode_now(*target.row, state);
  state.apply_clear(context);
  // The record's own effects on this key follow the clear, so the row does not contain the record yet.
  writer_.store_state(target, state);
} catch (const DamagedData&) {
  // Only another replica can tell whether a concurrent write survives.
  writer_.erase(database, key);
  damage_.mark_lost(database, key);
}

// Returns the position to continue from. The rest of a slot that cannot be scanned becomes lost.
uint64_t DatabaseClearer::scan_past_damage(Database database, uint64_t position, std::vector<ScannedKey>& out) try {
  constexpr size_t kKeysPerScan = 1000;
  uint64_t next = 0;
  scanner_.scan(database, position, kKeysPerScan, kEverything, out, next);
  return next;
} catch (const DamagedData&) {
  const uint64_t from =
      out.empty() ? first_sort_key_at(database, position) : SortKeyRange::of_key(database, out.back().name).first + 1;
  const uint64_t last = SortKeyRange::of_bucket(sort_key_bucket(out.empty() ? from : from - 1)).last;
  if (from <= last) lost_.add({from, last});
  return scan_position(last + 1);
}

}  // namespace capstan::lmdb_store
