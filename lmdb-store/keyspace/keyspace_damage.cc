// How the rows in memory follow when keys are lost to damage, replaced, or salvaged.
#include "base/hash.h"
#include "lmdb-store/io/fault_guard.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "lmdb-store/keyspace/salvage.h"
#include "lmdb-store/keyspace/stored_key.h"

namespace capstan::lmdb_store {
namespace {

SortKeyRange range_of_key(Database database, std::string_view key) {
  const uint64_t sort = sort_key(database, slot_of(key), hash64(key));
  return {sort, sort};
}

}  // namespace

bool Keyspace::is_lost(Database database, std::string_view key) const {
  return !lost_.empty() && lost_.contains(range_of_key(database, key).first);
}

void Keyspace::mark_lost(Database database, std::string_view key) { lost_.add(range_of_key(database, key)); }

// The range lies within one database.
void Keyspace::for_each_row(SortKeyRange range, absl::FunctionRef<void(Database, std::string_view)> visit) {
  constexpr uint64_t kKeysPerScan = 16;
  const Database database = sort_key_database(range.first);
  const uint64_t count = std::min(kKeysPerScan, range.last - range.first + 1);
  uint64_t position = scan_position(range.first);
  do {
    std::vector<ScannedKey> found;
    scan(database, position, count, kEverything, found, position);
    for (const ScannedKey& key : found) {
      const uint64_t sort = range_of_key(database, key.name).first;
      if (range.first <= sort && sort <= range.last) visit(database, key.name);
    }
  } while (position != 0 && position <= scan_position(range.last));
}

void Keyspace::install_lost(SortKeyRange range) {
  lost_.add(range);
  counted_lost_ = {};
  for_each_row(range, [this](Database database, std::string_view key) { erase_row(database, key); });
}

void Keyspace::forget_lost(SortKeyRange range) {
  lost_.remove(range);
  rewind_expiry();  // it has skipped the unverified copies
}

uint64_t Keyspace::row_digest(Database database, std::string_view key) {
  const Target target = target_of(database, key);
  return standing(target.row, target.hash).digest;
}

uint64_t Keyspace::range_digest(SortKeyRange range) {
  uint64_t sum = 0;
  for_each_row(range, [&](Database database, std::string_view key) { sum += row_digest(database, key); });
  return sum;
}

// A collection that names records beyond the clock would skip them in a recovery, so it is not current yet.
bool Keyspace::restore_if_current(std::span<const SortKeyRange> ranges, uint64_t digest) {
  uint64_t sum = 0;
  bool ahead = false;
  const auto add = [&](Database database, std::string_view key) {
    const Target target = target_of(database, key);
    sum += standing(target.row, target.hash).digest;
    CollectionForm form;
    ahead |= target.row && parse_collection_form(target.row->payload(), form) && !form.covered_by(applied_, logs_);
  };
  for (const SortKeyRange& range : ranges) for_each_row(range, add);
  if (sum != digest || ahead) return false;
  for (const SortKeyRange& range : ranges) forget_lost(range);
  return true;
}

void Keyspace::set_lost_digest(MerkleBucket bucket, uint64_t digest) {
  if (!restore_if_current(lost_.ranges(SortKeyRange::of_bucket(bucket)), digest)) lost_.set_digest(bucket, digest);
}

void Keyspace::trust_copies() {
  for (const SortKeyRange& range : lost_.ranges()) {
    for_each_row(range, [this](Database database, std::string_view key) { forget_lost(range_of_key(database, key)); });
  }
}

uint64_t Keyspace::unverified_keys(Database database) try {
  if (lost_.empty()) return 0;
  if (counted_lost_ != lost_) {
    std::array<uint64_t, kDatabases> counts{};
    const auto count = [&](Database in, std::string_view key) {
      const Target target = target_of(in, key);
      counts[in] += standing(target.row, target.hash).exists;
    };
    for (const SortKeyRange& range : lost_.ranges()) for_each_row(range, count);
    unverified_ = counts;
    counted_lost_ = lost_;
  }
  return unverified_[database];
} catch (const DamagedData&) {
  return std::min(unverified_[database], keys(database));  // until the salvage
}

Keyspace::StoredSum Keyspace::sum_stored(uint64_t from, uint64_t count) {
  const auto view = store_.read();
  CHECK(view.ok(), view.error().message);
  const auto recorded = (*view)->get(Table::kSlots, as_view(slot_key(sort_key_database(from), sort_key_slot(from))));
  const uint64_t end = SortKeyRange::of_bucket(sort_key_bucket(from)).last + 1;
  StoredSum sum{0, recorded ? Decoder(*recorded).u64() : 0, end};
  std::array<char, sizeof from> first{};
  store_be64(first.data(), from);
  const auto cursor = (*view)->cursor(Table::kKeys);
  uint64_t previous = from;
  for (bool more = cursor->seek({first.data(), first.size()}); more; more = cursor->next()) {
    const std::optional<StoredKey> key = StoredKey::parse(cursor->key(), cursor->value(), logs_);
    if (!key) store_.fail_damaged("a key row is malformed");
    if (key->row.word >= end) break;
    if (count == 0 && key->row.word != previous) return {sum.rows, sum.recorded, key->row.word};
    sum.rows += key->standing.digest;
    previous = key->row.word;
    count -= std::min<uint64_t>(count, 1);
  }
  return sum;
}

uint64_t Keyspace::scan_past_damage(Database database, uint64_t position, std::vector<ScannedKey>& out) try {
  constexpr size_t kKeysPerScan = 1000;
  uint64_t next = 0;
  scan(database, position, kKeysPerScan, kEverything, out, next);
  return next;
} catch (const DamagedData&) {
  const uint64_t from =
      out.empty() ? first_sort_key_at(database, position) : range_of_key(database, out.back().name).first + 1;
  const uint64_t last = SortKeyRange::of_bucket(sort_key_bucket(out.empty() ? from : from - 1)).last;
  if (from <= last) lost_.add({from, last});
  return scan_position(last + 1);
}

void Keyspace::erase_row(Database database, std::string_view key) {
  Target target{database, key, hash64(key), nullptr};
  try {
    target = target_of(database, key);
  } catch (const DamagedData&) {
    target.row = add_clean(keys_, range_of_key(database, key).first, key, target.hash, {}, false);
  }
  store_state(target, {}, applied_);
}

// Only an effect that replaces every version can be applied without the key's content. Any other leaves an unverified
// copy as it is.
void Keyspace::apply_to_lost(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  if (!effect.remove || !head.context.covers(applied_)) return mark_lost(effect.database, effect.key);
  erase_row(effect.database, effect.key);
  lost_.remove(range_of_key(effect.database, effect.key));
  join_key(effect, head, replay);
}

// Damage nearby can hide an intact key, which the replay would then give up as lost.
void Keyspace::salvage_if_unreadable(const KeyEffect& effect) try {
  target_of(effect.database, effect.key);
} catch (const DamagedData&) {
  salvages_in_replay_ = salvage_now().ok();
}

std::unique_ptr<Salvage> Keyspace::begin_salvage(LmdbEnvironment& environment) const {
  CHECK(!flushing_ && &environment == &store_);
  return std::make_unique<Salvage>(environment, *row_keys_, stored_);
}

Result<> Keyspace::salvage_now() {
  auto* const environment = dynamic_cast<LmdbEnvironment*>(&store_);
  if (environment == nullptr) return Error{ErrorCode::kCorrupt, "the store is damaged"};
  const std::unique_ptr<Salvage> salvage = begin_salvage(*environment);
  const Result<> done = salvage->run(std::atomic<bool>(false));
  return done ? finish_salvage(*salvage) : done;
}

Result<> Keyspace::finish_salvage(Salvage& salvage) try {
  CHECK(!flushing_);
  if (Result<> installed = salvage.install(); !installed) return installed;
  ++salvages_;
  ++flushes_;  // the read pool's jobs have seen the old file
  next_bucket_ = 0;
  expiry_position_.clear();
  stored_.lost.merge(salvage.lost());
  adopt_losses(salvage);
  counted_lost_ = {};
  count_slots();
  return {};
} catch (const DamagedData& damage) {
  stop_for_storage_failure(std::string(damage.what()) + " right after it was rewritten. Replace the disk.");
}

// A row in memory was verified when it was loaded, or is newer than the file. So it replaces the row that was lost.
void Keyspace::adopt_losses(const Salvage& salvage) {
  if (salvage.lost().empty()) return;
  LostKeys lost = salvage.lost();
  for (Database database = 0; database < kDatabases; ++database) {
    if (cleared_[database]) lost.remove(SortKeyRange::of_database(database));
  }
  std::vector<TableRow*> known;
  keys_.for_each([&](TableRow* row) {
    if (!lost.contains(row->sort_key)) return;
    if (!row->absent() || row->has(TableRow::kDirty) || salvage.is_outdated(sort_key_bucket(row->sort_key)))
      known.push_back(row);
  });
  complete_ = false;  // an outdated page may bring deleted rows back
  // Rows may stem from an outdated page, unless they add up to their slot's digest.
  std::map<MerkleBucket, uint64_t> sums;
  for (const TableRow* const row : known) sums[sort_key_bucket(row->sort_key)] += digest(*row, hash64(row->key()));
  std::erase_if(sums, [&](const auto& entry) {
    const auto [bucket, sum] = entry;
    return salvage.is_outdated(bucket) && sum != slots_.at(bucket_database(bucket), bucket_slot(bucket)).digest;
  });
  for (TableRow* const row : known) {
    const std::string key(row->key());
    Target target{sort_key_database(row->sort_key), key, hash64(key), row};
    const RowStanding now = standing(row, target.hash);
    if (row->has(TableRow::kDirty)) lost.forget_digests({row->sort_key, row->sort_key});  // the file's is outdated
    if (salvage.is_broken(now.generation)) {
      store_state(target, {}, applied_);
      continue;
    }
    if (sums.contains(sort_key_bucket(row->sort_key))) {
      const std::optional<uint64_t> sum = lost.digest(sort_key_bucket(row->sort_key));
      lost.remove({row->sort_key, row->sort_key});
      if (sum) lost.set_digest(sort_key_bucket(row->sort_key), *sum - now.digest);
    }
    // Also if the key stays lost: the slot's statistics require that a clean row equals the file's.
    store_payload(target, std::string(row->payload()), now, now);
  }
  lost_.merge(lost);
}

}  // namespace capstan::lmdb_store
