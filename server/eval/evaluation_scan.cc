// Evaluation's reads of a whole database: what the keyspace has, what pending records do to it, and what the record
// under construction does to that. Applied, pending and own effects are three layers; the upper ones are small.
#include <algorithm>

#include "base/hash.h"
#include "base/slot.h"
#include "lmdb-store/keyspace/read_ahead.h"
#include "lmdb-store/rows/row_key.h"
#include "server/eval/evaluation.h"

namespace capstan {

namespace {

constexpr uint64_t kPositionsPerSlot = (uint64_t{1} << lmdb_store::kScanPositionBits) / kSlots;

uint64_t position_of(Database database, std::string_view name) {
  return lmdb_store::scan_position(lmdb_store::sort_key(database, slot_of(name), hash64(name)));
}

}  // namespace

// Whether the applied layer has the key, expired or not, unless a pending record clears it.
bool Evaluation::in_keyspace(const KeyRef& key, bool cleared) {
  if (cleared) return false;
  const lmdb_store::FoundRow found = keyspace_.rows().find(key.database, key.name, key.hash, true);
  return found.row && keyspace_.reader().info(*found.row, lmdb_store::kEverything).exists;
}

// Before this record did anything to it.
bool Evaluation::existed(const KeyRef& key) {
  if (effects_.clears(key.database)) return false;
  const PendingKey* const pending = pending_ == nullptr ? nullptr : pending_->find(key.database, key.name);
  return pending != nullptr ? pending->exists() : in_keyspace(key, false);
}

uint64_t Evaluation::count(Database database) {
  see_unsettled();
  if (!counted_ || counted_->database != database) {
    const bool pending_clear = pending_ != nullptr && pending_->clears(database);
    uint64_t keys = pending_clear ? 0 : keyspace_.slots().keys(database) - keyspace_.damage().unverified_keys(database);
    if (pending_ != nullptr) {
      saw_pending_ = true;
      pending_->for_each(database, [&](std::string_view name, const PendingKey& pending) {
        keys += uint64_t{pending.exists()} - uint64_t{in_keyspace(KeyRef(database, name), pending_clear)};
      });
    }
    counted_ = Counted{database, effects_.clears(database) ? 0 : keys, {}, {}};
    for (const KeyEffect& effect : effects_.record().keys) {
      if (effect.database == database) counted_->touched.push_back(effect.key);
    }
  }
  for (const std::string_view name : std::exchange(counted_->touched, {})) {
    const KeyRef key(database, name);
    const auto [before, fresh] = counted_->exists.try_emplace(name, false);
    if (fresh) before->second = existed(key);
    const bool now = exists(key);
    counted_->keys += uint64_t{now} - uint64_t{before->second};
    before->second = now;
  }
  return counted_->keys;
}

bool Evaluation::is_touched(Database database, std::string_view name) {
  return effects_.find(database, name) != nullptr || (pending_ != nullptr && pending_->find(database, name) != nullptr);
}

// What pending records and this one touch, from a position on and before another one (0: to the last). It may stop one
// position after the first `count` keys.
std::vector<Evaluation::PlacedKey> Evaluation::touched_keys(Database database, uint64_t from, uint64_t end,
                                                            size_t count) {
  std::vector<PlacedKey> touched;
  const auto add = [&](std::string_view name) {
    const uint64_t position = position_of(database, name);
    if (position >= from && (end == 0 || position < end)) touched.push_back({position, std::string(name)});
  };
  if (pending_ != nullptr && !effects_.clears(database)) {
    saw_pending_ = true;
    pending_->for_each(database, [&](std::string_view name, const PendingKey&) {
      if (effects_.find(database, name) == nullptr) add(name);
    });
  }
  ScanIndex& index = scan_index_ ? *scan_index_ : scan_index_.emplace();
  for (const KeyEffect& effect : std::span(effects_.record().keys).subspan(index.size())) {
    index.emplace(effect.database, position_of(effect.database, effect.key), effect.key);
  }
  size_t positions = 0;
  for (auto at = index.lower_bound({database, from, {}}); at != index.end() && positions <= count; ++at) {
    const auto& [in_database, position, name] = *at;
    if (in_database != database || (end != 0 && position >= end)) break;
    positions += positions == 0 || touched.back().position != position;
    touched.push_back({position, std::string(name)});
  }
  std::sort(touched.begin(), touched.end(), [](const auto& a, const auto& b) { return a.position < b.position; });
  return touched;
}

Lookup Evaluation::scan(Database database, uint64_t& cursor, size_t count, std::vector<Scanned>& out) {
  see_unsettled();
  scanned_.clear();
  uint64_t next = 0;
  const bool cleared = effects_.clears(database) || (pending_ != nullptr && pending_->clears(database));
  if (!cleared) keyspace_.scanner().scan(database, cursor, count, now_ms_, scanned_, next);
  if (pending_ != nullptr || !effects_.empty()) {
    // A key comes with the piece that its position lies in, whether it is applied by then or not.
    std::vector<PlacedKey> touched = touched_keys(database, cursor, next, count);
    size_t end = std::min(count, touched.size());
    while (end > 0 && end < touched.size() && touched[end].position == touched[end - 1].position) ++end;
    if (end < touched.size()) next = touched[end].position;
    touched.resize(end);
    std::erase_if(scanned_, [&](const auto& key) {
      return is_touched(database, key.name) || (next != 0 && position_of(database, key.name) >= next);
    });
    for (PlacedKey& key : touched) {
      const Sight& sight = see(KeyRef(database, key.name));
      if (sight.exists) scanned_.push_back({std::move(key.name), sight.kind});
      forget();  // names of different scans may lie in the same place
    }
  }
  for (const auto& key : scanned_) out.push_back(Scanned{key.name, key.kind});
  cursor = next;
  return Lookup::kFound;
}

bool Evaluation::read_ahead_keys(Database database, uint64_t cursor, uint64_t count) {
  if (at_once_ || !keyspace_.scanner().reads_ahead()) return false;
  missing_.emplace_back().read_ahead = lmdb_store::read_ahead_keys(database, cursor, count);
  return true;
}

bool Evaluation::read_ahead_elements(const KeyRef& key, uint64_t rank, uint64_t count) {
  const Sight& sight = see(key);
  const lmdb_store::CollectionForm& form = sight.collection_form;
  if (at_once_ || count == 0 || !sight.collection || sight.changed || !form.large || !keyspace_.scanner().reads_ahead())
    return false;
  auto job =
      lmdb_store::read_ahead_elements(keyspace_.collections().pages(form, sight.row->sort_key), form, rank, count);
  if (!job) return false;
  missing_.emplace_back().read_ahead = std::move(job);
  return true;
}

// A slot by its number of keys, and a random hash in it.
uint64_t Evaluation::random_cursor(Database database) {
  const uint64_t keys = keyspace_.slots().keys(database);
  if (keys == 0) return 0;
  const uint64_t slot = keyspace_.slots().slot_of_key(database, draw(keys));
  return slot * kPositionsPerSlot + draw(kPositionsPerSlot);
}

Lookup Evaluation::random_key(Database database, uint64_t cursor, std::string_view& key) {
  see_unsettled();
  const auto pick = [&](uint64_t from) {
    // On past what has expired or is removed by then, in pieces that grow: their costs add up to that of one scan.
    for (size_t count = 1;; count *= 2) {
      scanned_.clear();
      uint64_t next = 0;
      keyspace_.scanner().scan(database, from, count, now_ms_, scanned_, next);
      // Names of different scans may lie in the same place.
      std::erase_if(scanned_, [&](const auto& found) {
        forget();
        return is_touched(database, found.name) && !exists(KeyRef(database, found.name));
      });
      forget();
      if (!scanned_.empty() || next == 0) break;
      from = next;
    }
    if (scanned_.empty()) return false;
    key = scanned_[draw(scanned_.size())].name;
    return true;
  };
  const uint64_t keys = keyspace_.slots().keys(database);
  const bool cleared = effects_.clears(database) || (pending_ != nullptr && pending_->clears(database));
  if (keys > 0 && !cleared && (pick(cursor) || pick(cursor - cursor % kPositionsPerSlot) || pick(0)))
    return Lookup::kFound;
  for (const KeyEffect& effect : effects_.record().keys) {
    if (effect.database != database || !exists(KeyRef(database, effect.key))) continue;
    key = effect.key;
    return Lookup::kFound;
  }
  return pending_ == nullptr ? Lookup::kMissing : random_pending_key(database, key);
}

// One that only pending records have made. Its name is the table's own.
Lookup Evaluation::random_pending_key(Database database, std::string_view& key) {
  saw_pending_ = true;
  std::vector<std::string_view> names;
  pending_->for_each(database, [&](std::string_view name, const PendingKey& pending) {
    if (pending.exists()) names.push_back(name);
  });
  for (const std::string_view name : names) {
    forget();
    if (!exists(KeyRef(database, name))) continue;
    key = keep(name);
    return Lookup::kFound;
  }
  return Lookup::kMissing;
}

}  // namespace capstan
