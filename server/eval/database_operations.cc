#include "server/eval/database_operations.h"

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "base/slot.h"
#include "lmdb-store/keyspace/read_ahead.h"
#include "lmdb-store/rows/row_key.h"

namespace capstan {

namespace {

constexpr uint64_t kPositionsPerSlot = (uint64_t{1} << lmdb_store::kScanPositionBits) / kSlots;

uint64_t scan_position_of(Database database, std::string_view name) {
  return lmdb_store::scan_position(lmdb_store::sort_key(database, slot_of(name), hash64(name)));
}

}  // namespace

bool DatabaseOperations::is_hidden(Database database, std::string_view name) const {
  return hides_keys(database) && (slot_of(name) < first_slot_ || slot_of(name) >= end_slot_);
}

uint64_t DatabaseOperations::applied_keys(Database database) const {
  const lmdb_store::SlotStatistics& slots = state_.keyspace.slots();
  return hides_keys(database) ? slots.keys(database, first_slot_, end_slot_) : slots.keys(database);
}

uint64_t DatabaseOperations::first_position(Database database) const {
  return hides_keys(database) ? first_slot_ * kPositionsPerSlot : 0;
}

uint64_t DatabaseOperations::end_position(Database database) const {
  return (hides_keys(database) ? end_slot_ : kSlots) * kPositionsPerSlot;
}

// Fills scanned_, and returns the next position, or 0 at the end.
uint64_t DatabaseOperations::scan_applied(Database database, uint64_t from, size_t positions) {
  uint64_t next = 0;
  state_.keyspace.scanner().scan(database, std::max(from, first_position(database)), positions, state_.writes.now_ms,
                                 scanned_, next);
  for (const lmdb_store::ScannedKey& key : scanned_) {
    state_.writes.saw_deadline(key.expire_at_ms);
    state_.writes.saw_deadline(key.first_deadline_ms);
  }
  if (next != 0 && next < end_position(database)) return next;
  std::erase_if(scanned_, [&](const auto& key) { return is_hidden(database, key.name); });
  return 0;
}

bool DatabaseOperations::is_cleared(Database database) const {
  return state_.writes.effects.clears(database) || state_.dependencies.pending_clears(database);
}

bool DatabaseOperations::is_changed(Database database, std::string_view name) const {
  return state_.writes.effects.find(database, name) != nullptr ||
         state_.dependencies.peek_pending(database, name) != nullptr;
}

bool DatabaseOperations::exists(Database database, std::string_view name) {
  return state_.view.load(KeyRef(database, name)).exists;
}

// --- counting

// An expired key counts.
bool DatabaseOperations::is_in_keyspace(const KeyRef& key) const {
  const lmdb_store::FoundRow found = state_.keyspace.rows().find(key.database, key.name, key.hash, true);
  return found.row && state_.keyspace.reader().info(*found.row, lmdb_store::kEverything).exists;
}

// Whether the key existed before the write set changed it.
bool DatabaseOperations::existed(const KeyRef& key) const {
  if (state_.writes.effects.clears(key.database)) return false;
  const PendingKey* const pending = state_.dependencies.peek_pending(key.database, key.name);
  return pending != nullptr ? pending->exists() : is_in_keyspace(key);
}

uint64_t DatabaseOperations::count_without_write_set(Database database) {
  const bool cleared = state_.dependencies.pending_clears(database);
  uint64_t keys = cleared ? 0 : applied_keys(database);
  keys -= std::min(keys, state_.keyspace.damage().unverified_keys(database));
  state_.dependencies.read_all_pending(database, [&](std::string_view name, const PendingKey& pending) {
    if (is_hidden(database, name)) return;
    keys += uint64_t{pending.exists()} - uint64_t{!cleared && is_in_keyspace(KeyRef(database, name))};
  });
  return keys;
}

uint64_t DatabaseOperations::count(Database database) {
  state_.dependencies.add_all_keys();
  DatabaseHistory& history = state_.changes.history(database);
  if (!history.count) {
    const uint64_t keys = count_without_write_set(database);
    history.count = state_.writes.effects.clears(database) ? 0 : keys;
  }
  uint64_t& keys = *history.count;
  // Reading an expired key removes it, so the history may grow meanwhile.
  for (; history.counted < history.names.size(); ++history.counted) {
    const KeyRef key(database, history.names[history.counted]);
    auto before = history.exists.find(key.name);
    if (before == history.exists.end()) before = history.exists.emplace(key.name, existed(key)).first;
    const bool now = exists(database, key.name);
    keys += uint64_t{now} - uint64_t{std::exchange(before->second, now)};
  }
  return keys;
}

void DatabaseOperations::clear(Database database) {
  state_.dependencies.add_all_keys();
  if (!state_.keyspace.damage().damaged() && state_.writes.effects.empty() && count(database) == 0) return;
  state_.changes.clear(database);
  state_.view.invalidate();
}

// --- scanning

DatabaseHistory::KeysByPosition& DatabaseOperations::written_keys(Database database) {
  DatabaseHistory& history = state_.changes.history(database);
  for (; history.ordered < history.names.size(); ++history.ordered) {
    const std::string_view name = history.names[history.ordered];
    history.by_position.emplace(scan_position_of(database, name), name);
  }
  return history.by_position;
}

// Returns the keys that pending records or the write set change, sorted, with positions in [from, end). An `end` of 0
// is no limit. The result may stop after `positions` + 1 positions.
std::vector<DatabaseOperations::PositionedKey> DatabaseOperations::changed_keys(Database database, uint64_t from,
                                                                                uint64_t end, size_t positions) {
  const Effects& effects = state_.writes.effects;
  std::vector<PositionedKey> changed;
  if (!effects.clears(database)) {
    state_.dependencies.read_all_pending(database, [&](std::string_view name, const PendingKey&) {
      if (effects.find(database, name) != nullptr || is_hidden(database, name)) return;
      const uint64_t position = scan_position_of(database, name);
      if (position >= from && (end == 0 || position < end)) changed.push_back({position, std::string(name)});
    });
  }
  const DatabaseHistory::KeysByPosition& written = written_keys(database);
  size_t seen = 0;
  for (auto at = written.lower_bound({from, {}}); at != written.end() && seen <= positions; ++at) {
    const auto& [position, name] = *at;
    if (end != 0 && position >= end) break;
    seen += seen == 0 || changed.back().position != position;
    changed.push_back({position, std::string(name)});
  }
  std::sort(changed.begin(), changed.end(), [](const auto& a, const auto& b) { return a.position < b.position; });
  return changed;
}

// Corrects scanned_, which covers [from, next), and may lower `next`. A key belongs to the call that covers its
// position, whether it has been applied by then or not.
void DatabaseOperations::merge_changed_keys(Database database, uint64_t from, size_t positions, uint64_t& next) {
  std::vector<PositionedKey> changed = changed_keys(database, from, next, positions);
  size_t end = std::min(positions, changed.size());
  while (end > 0 && end < changed.size() && changed[end].position == changed[end - 1].position) ++end;
  if (end < changed.size()) next = changed[end].position;
  changed.resize(end);
  std::erase_if(scanned_, [&](const auto& key) {
    return is_changed(database, key.name) || (next != 0 && scan_position_of(database, key.name) >= next);
  });
  for (PositionedKey& key : changed) {
    const LoadedKey& loaded = state_.view.load(KeyRef(database, key.name));
    if (loaded.exists) {
      scanned_.push_back({std::move(key.name), loaded.kind});
    } else {
      written_keys(database).erase({key.position, key.name});
    }
    state_.view.invalidate();  // another name may reuse the address
  }
}

void DatabaseOperations::scan(Database database, uint64_t& cursor, size_t positions, std::vector<Scanned>& out) {
  state_.dependencies.add_all_keys();
  scanned_.clear();
  uint64_t next = is_cleared(database) ? 0 : scan_applied(database, cursor, positions);
  if (state_.dependencies.has_pending() || !state_.writes.effects.empty())
    merge_changed_keys(database, cursor, positions, next);
  uint64_t bytes = 0;
  for (const auto& key : scanned_) {
    out.push_back(Scanned{key.name, key.kind});
    bytes += key.name.size() + sizeof key;
  }
  state_.writes.memory.charge_allocated(bytes);
  cursor = next;
}

bool DatabaseOperations::read_ahead(Database database, uint64_t cursor, uint64_t positions) {
  if (!state_.rows.reads_ahead()) return false;
  const uint64_t position = std::max(cursor, first_position(database));
  return state_.rows.request_all(lmdb_store::read_ahead_scan(state_.keyspace, database, position, {.keys = positions}));
}

// --- random keys

// Draws a slot in proportion to its number of keys, and a position in it.
uint64_t DatabaseOperations::random_cursor(Database database) {
  const uint64_t keys = applied_keys(database);
  if (keys == 0) return 0;
  const uint64_t hidden_before = hides_keys(database) ? state_.keyspace.slots().keys(database, 0, first_slot_) : 0;
  const uint64_t slot = state_.keyspace.slots().slot_of_key(database, hidden_before + state_.random.below(keys));
  return slot * kPositionsPerSlot + state_.random.below(kPositionsPerSlot);
}

// Skips expired and removed keys in steps that double, so that all steps together cost as much as one scan.
bool DatabaseOperations::draw_applied_key(Database database, uint64_t from, std::string_view& key) {
  for (size_t positions = 1;; positions *= 2) {
    scanned_.clear();
    const uint64_t next = scan_applied(database, from, positions);
    std::erase_if(scanned_, [&](const auto& found) {
      state_.view.invalidate();  // the name may reuse the address of another
      return is_changed(database, found.name) && !exists(database, found.name);
    });
    state_.view.invalidate();
    if (!scanned_.empty() || next == 0) break;
    from = next;
  }
  if (scanned_.empty()) return false;
  key = scanned_[state_.random.below(scanned_.size())].name;
  return true;
}

bool DatabaseOperations::find_written_key(Database database, std::string_view& key) {
  DatabaseHistory::KeysByPosition& written = written_keys(database);
  for (auto at = written.begin(); at != written.end();) {
    key = at->second;
    if (state_.view.load(KeyRef(database, key)).exists) return true;
    at = written.erase(at);
  }
  return false;
}

bool DatabaseOperations::find_pending_key(Database database, std::string_view& key) {
  std::vector<std::string_view> names;
  state_.dependencies.read_all_pending(database, [&](std::string_view name, const PendingKey& pending) {
    if (pending.exists() && !is_hidden(database, name)) names.push_back(name);
  });
  for (const std::string_view name : names) {
    state_.view.invalidate();
    if (!exists(database, name)) continue;
    key = state_.writes.effects.keep(name);
    return true;
  }
  return false;
}

Lookup DatabaseOperations::random_key(Database database, uint64_t cursor, std::string_view& key) {
  state_.dependencies.add_all_keys();
  // A transaction that has removed all keys would otherwise scan them for each draw.
  const uint64_t applied = is_cleared(database) ? 0 : applied_keys(database);
  const bool may_be_emptied = applied > 0 && state_.writes.effects.record().keys.size() >= applied;
  if (may_be_emptied && !state_.keyspace.damage().damaged() && count(database) == 0) return Lookup::kMissing;
  if (applied > 0) {
    for (const uint64_t from : {cursor, cursor - cursor % kPositionsPerSlot, uint64_t{0}}) {
      if (draw_applied_key(database, from, key)) return Lookup::kFound;
    }
  }
  return find_written_key(database, key) || find_pending_key(database, key) ? Lookup::kFound : Lookup::kMissing;
}

}  // namespace capstan
