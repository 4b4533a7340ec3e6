#include "lmdb-store/keyspace/slot_count.h"

#include "base/check.h"
#include "base/hash.h"
#include "lmdb-store/keyspace/row_standing.h"

namespace capstan::lmdb_store {

namespace {

SlotStatistics read_stored_slots(ReadView& view, const RowCache& rows) {
  SlotStatistics slots;
  const auto cursor = view.cursor(Table::kSlots);
  for (bool more = cursor->seek({}); more; more = cursor->next()) {
    Decoder key(cursor->key()), value(cursor->value());
    const Database database = key.u8();
    const unsigned slot_high = key.u8(), slot_low = key.u8();
    const uint64_t digest = value.u64(), keys = value.u64(), expiring = value.u64();
    const unsigned slot = slot_high << 8 | slot_low;
    if (!key.done() || !value.done() || database >= kDatabases || slot >= kSlots) {
      rows.store().fail_damaged("a slot's statistics in LMDB are malformed");
    }
    if (!rows.cleared(database)) slots.add(database, static_cast<Slot>(slot), {digest, keys, expiring});
  }
  return slots;
}

// The index is read only if its size does not tell how its entries are divided among the databases.
void count_index_entries(ReadView& view, const RowCache& rows, std::optional<uint64_t> entries, SlotStatistics& slots) {
  std::vector<Database> used;
  uint64_t expiring = 0;
  for (Database database = 0; database < kUserDatabases; ++database) {
    if (rows.cleared(database)) entries.reset();
    if (slots.keys(database) != 0) used.push_back(database);
  }
  for (Database database = 0; database < kDatabases; ++database) expiring += slots.expiring(database);
  if (entries && (entries == expiring || used.size() == 1)) {
    for (const Database database : used)
      slots.add_index_entries(database, slots.expiring(database) + *entries - expiring);
    return;
  }
  const auto cursor = view.cursor(Table::kExpiry);
  for (bool more = cursor->seek({}); more; more = cursor->next()) {
    const Result<StoredRow> entry = decode_row(cursor->key(), cursor->value());
    const Database database = entry && !entry->id.empty() ? static_cast<uint8_t>(entry->id[0]) : kDatabases;
    if (std::ranges::contains(used, database)) slots.add_index_entries(database, 1);
  }
}

}  // namespace

SlotStatistics count_slots(RowCache& rows, const LogDictionary& logs) {
  std::optional<uint64_t> index_entries;
  if (const auto sizes = rows.store().statistics()) index_entries = sizes->tables[index_of(Table::kExpiry)].entries;
  const std::unique_ptr<ReadView> view = rows.open_view();
  SlotStatistics slots = read_stored_slots(*view, rows);
  count_index_entries(*view, rows, index_entries, slots);
  for (size_t bucket = 0; bucket < DirtySet::kBuckets && !rows.dirty().empty(); ++bucket) {
    for (const TableRow* const row : rows.dirty().sorted_key_rows(bucket)) {
      const Database database = sort_key_database(row->sort_key);
      const uint64_t hash = hash64(row->key());
      const std::string_view stored =
          rows.cleared(database) ? std::string_view() : read_payload(*view, rows.row_keys(), row->sort_key, row->key());
      const RowStanding before = standing_of(stored, hash, logs), after = standing_of(row, hash, logs);
      slots.add(database, sort_key_slot(row->sort_key), slot_change(before, after));
      slots.add_index_entries(database, after.index_entries() - before.index_entries());
    }
  }
  return slots;
}

}  // namespace capstan::lmdb_store
