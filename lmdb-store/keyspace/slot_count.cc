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

}  // namespace

SlotStatistics count_slots(RowCache& rows, const LogDictionary& logs) {
  const std::unique_ptr<ReadView> view = rows.open_view();
  SlotStatistics slots = read_stored_slots(*view, rows);
  for (size_t bucket = 0; bucket < DirtySet::kBuckets && !rows.dirty().empty(); ++bucket) {
    for (const TableRow* const row : rows.dirty().sorted_key_rows(bucket)) {
      const Database database = sort_key_database(row->sort_key);
      const uint64_t hash = hash64(row->key());
      const std::string_view stored =
          rows.cleared(database) ? std::string_view() : read_payload(*view, rows.row_keys(), row->sort_key, row->key());
      const SlotStatistic change = slot_change(standing_of(stored, hash, logs), standing_of(row, hash, logs));
      slots.add(database, sort_key_slot(row->sort_key), change);
    }
  }
  return slots;
}

}  // namespace capstan::lmdb_store
