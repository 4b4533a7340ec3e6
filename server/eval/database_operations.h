// Counts, scans and clears a whole database. The applied keyspace gives the first answer, which is then corrected for
// the few keys that pending records and the write set change.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/slot.h"
#include "server/eval/evaluation_state.h"

namespace capstan {

// A key that a scan found.
struct Scanned {
  std::string_view key;
  ElementKind kind = ElementKind::kString;
};

class DatabaseOperations {
 public:
  explicit DatabaseOperations(EvaluationState& state) : state_(state) {}

  // Users' keys in other slots are hidden: they are being copied to this shard, or have moved away.
  void set_slots(Slot first, Slot end) {
    first_slot_ = first;
    end_slot_ = end;
  }

  // Expired keys count until they are removed.
  uint64_t count(Database database);
  // Appends the live keys of at least `positions` positions from `cursor` on, and advances the cursor (53 bits: the
  // slot, then 39 bits of the hash). 0 is the start and the end. A key that exists from the first call to the last is
  // returned exactly once. The names are valid until the next call.
  void scan(Database database, uint64_t& cursor, size_t positions, std::vector<Scanned>& out);
  // Finds a live key near a cursor from random_cursor(), or returns kMissing. The name is valid until the next call.
  // The two steps are separate so that the caller can read ahead from the cursor.
  Lookup random_key(Database database, uint64_t cursor, std::string_view& key);
  uint64_t random_cursor(Database database);
  // True: these keys may be only on disk, and the read pool was asked for them. The command then returns
  // Outcome::kFetch, and must not ask for the same range again.
  bool read_ahead(Database database, uint64_t cursor, uint64_t positions);

  // Removes every key.
  void clear(Database database);
  void free_buffers() { decltype(scanned_)().swap(scanned_); }

 private:
  struct PositionedKey {
    uint64_t position;
    std::string name;
  };

  bool hides_keys(Database database) const { return database < kUserDatabases && end_slot_ - first_slot_ != kSlots; }
  bool is_hidden(Database database, std::string_view name) const;
  uint64_t applied_keys(Database database) const;
  uint64_t first_position(Database database) const;
  uint64_t end_position(Database database) const;
  uint64_t scan_applied(Database database, uint64_t from, size_t positions);
  bool is_cleared(Database database) const;
  bool is_changed(Database database, std::string_view name) const;
  bool exists(Database database, std::string_view name);
  bool is_in_keyspace(const KeyRef& key) const;
  bool existed(const KeyRef& key) const;
  uint64_t count_without_write_set(Database database);
  DatabaseHistory::KeysByPosition& written_keys(Database database);
  std::vector<PositionedKey> changed_keys(Database database, uint64_t from, uint64_t end, size_t positions);
  void merge_changed_keys(Database database, uint64_t from, size_t positions, uint64_t& next);
  bool draw_applied_key(Database database, uint64_t from, std::string_view& key);
  bool find_written_key(Database database, std::string_view& key);
  bool find_pending_key(Database database, std::string_view& key);

  EvaluationState& state_;
  Slot first_slot_ = 0;
  Slot end_slot_ = kSlots;
  std::vector<lmdb_store::ScannedKey> scanned_;
};

}  // namespace capstan
