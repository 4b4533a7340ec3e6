// What a key row contributes to its slot's statistics and to the expiry index.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "lmdb-store/collections/collection_form.h"
#include "lmdb-store/rows/log_dictionary.h"
#include "lmdb-store/rows/row.h"
#include "lmdb-store/rows/slot_statistics.h"
#include "lmdb-store/rows/string_form.h"

namespace capstan::lmdb_store {

struct RowStanding {
  bool exists = false;  // the key has more than a TTL
  uint64_t digest = 0;
  int64_t expire_at_ms = kNeverExpires;
  uint64_t generation = 0;  // of its chunks or pages; 0: none
  bool pages = false;
  FieldDeadlines deadlines;

  // The times at which the expiry index lists the key. Either may be kNeverExpires, and both may be the same.
  std::array<int64_t, 2> index_times() const { return {expire_at_ms, deadlines.first_ms}; }
  // Whether that is the time of an index entry, and not of one of this row's.
  bool lacks_index_time(int64_t at_ms) const {
    return at_ms != kNeverExpires && at_ms != expire_at_ms && at_ms != deadlines.first_ms;
  }
  bool is_indexed() const { return expire_at_ms != kNeverExpires || deadlines.count != 0; }
  uint64_t index_entries() const {
    return uint64_t{expire_at_ms != kNeverExpires} +
           uint64_t{deadlines.count != 0 && deadlines.first_ms != expire_at_ms};
  }
  bool expiring() const { return exists && expire_at_ms != kNeverExpires; }
};

// The change to a slot's statistics when one row replaces another.
inline SlotStatistic slot_change(const RowStanding& before, const RowStanding& after) {
  return {after.digest - before.digest, uint64_t{after.exists} - uint64_t{before.exists},
          uint64_t{after.expiring()} - uint64_t{before.expiring()}};
}

// `hash` is hash64() of the key. An empty payload and a null row contribute nothing.
RowStanding standing_of(const StringForm& form, uint64_t hash, const LogDictionary& logs);
RowStanding standing_of(const CollectionForm& form);
RowStanding standing_of(std::string_view payload, uint64_t hash, const LogDictionary& logs);
inline RowStanding standing_of(const TableRow* row, uint64_t hash, const LogDictionary& logs) {
  return row != nullptr ? standing_of(row->payload(), hash, logs) : RowStanding{};
}

// Returns kNeverExpires for a collection without a TTL.
int64_t expiry_time_of(const CollectionForm& form);

}  // namespace capstan::lmdb_store
