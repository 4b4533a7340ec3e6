#include "lmdb-store/keyspace/damage_tracker.h"

#include <algorithm>
#include <optional>

#include "lmdb-store/keyspace/stored_key.h"

namespace capstan::lmdb_store {

void DamageTracker::install_lost(SortKeyRange range) {
  lost_.add(range);
  invalidate_counts();
  scanner_.for_each_key(range, [this](Database database, std::string_view key) { writer_.erase(database, key); });
}

void DamageTracker::forget_lost(SortKeyRange range) {
  lost_.remove(range);
  expiry_.rewind();  // it has skipped the unverified copies
}

// A collection that refers to records beyond the clock would skip them in a recovery, so it is not current yet.
bool DamageTracker::restore_if_current(std::span<const SortKeyRange> ranges, uint64_t digest) {
  uint64_t sum = 0;
  bool ahead = false;
  const auto add = [&](Database database, std::string_view key) {
    const KeyTarget target = rows_.target(database, key);
    sum += standing(target).digest;
    CollectionForm form;
    ahead |=
        target.row && parse_collection_form(target.row->payload(), form) && !form.covered_by(meta_.applied(), logs_);
  };
  for (const SortKeyRange& range : ranges) scanner_.for_each_key(range, add);
  if (sum != digest || ahead) return false;
  for (const SortKeyRange& range : ranges) forget_lost(range);
  return true;
}

void DamageTracker::set_lost_digest(MerkleBucket bucket, uint64_t digest) {
  if (!restore_if_current(lost_.ranges(SortKeyRange::of_bucket(bucket)), digest)) lost_.set_digest(bucket, digest);
}

void DamageTracker::trust_copies() {
  const auto trust = [this](Database database, std::string_view key) {
    forget_lost(SortKeyRange::of_key(database, key));
  };
  for (const SortKeyRange& range : lost_.ranges()) scanner_.for_each_key(range, trust);
}

uint64_t DamageTracker::unverified_keys(Database database) try {
  if (lost_.empty()) return 0;
  if (counted_ != lost_) {
    std::array<uint64_t, kDatabases> counts{};
    const auto count = [&](Database in, std::string_view key) { counts[in] += standing(rows_.target(in, key)).exists; };
    for (const SortKeyRange& range : lost_.ranges()) scanner_.for_each_key(range, count);
    unverified_ = counts;
    counted_ = lost_;
  }
  return unverified_[database];
} catch (const DamagedData&) {
  return std::min(unverified_[database], slots_.keys(database));  // until the salvage
}

uint64_t DamageTracker::range_digest(SortKeyRange range) {
  uint64_t sum = 0;
  const auto add = [&](Database database, std::string_view key) {
    sum += standing(rows_.target(database, key)).digest;
  };
  scanner_.for_each_key(range, add);
  return sum;
}

StoredSum DamageTracker::sum_stored(uint64_t from, uint64_t count) {
  const std::unique_ptr<ReadView> view = rows_.open_view();
  const auto recorded = view->get(Table::kSlots, as_view(slot_key(sort_key_database(from), sort_key_slot(from))));
  const uint64_t end = SortKeyRange::of_bucket(sort_key_bucket(from)).last + 1;
  StoredSum sum{0, recorded ? Decoder(*recorded).u64() : 0, end};
  std::array<char, sizeof from> first{};
  store_be64(first.data(), from);
  const auto cursor = view->cursor(Table::kKeys);
  uint64_t previous = from;
  for (bool more = cursor->seek({first.data(), first.size()}); more; more = cursor->next()) {
    const std::optional<StoredKey> key = StoredKey::parse(cursor->key(), cursor->value(), logs_);
    if (!key) rows_.store().fail_damaged("a key row is malformed");
    if (key->row.word >= end) break;
    if (count == 0 && key->row.word != previous) return {sum.rows, sum.recorded, key->row.word};
    sum.rows += key->standing.digest;
    previous = key->row.word;
    count -= std::min<uint64_t>(count, 1);
  }
  return sum;
}

}  // namespace capstan::lmdb_store
