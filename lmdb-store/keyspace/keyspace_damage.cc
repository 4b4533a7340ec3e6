// How the rows in memory follow when keys are lost to damage, replaced, or salvaged.
#include "base/hash.h"
#include "lmdb-store/io/fault_guard.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "lmdb-store/keyspace/salvage.h"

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

void Keyspace::install_lost(SortKeyRange range) {
  lost_.add(range);
  const Database database = sort_key_database(range.first);
  uint64_t position = scan_position(range.first);
  do {
    std::vector<ScannedKey> found;
    scan(database, position, 16, kEverything, found, position);
    for (const ScannedKey& key : found) {
      if (is_lost(database, key.name)) erase_row(database, key.name);
    }
  } while (position != 0 && position <= scan_position(range.last));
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

// Only an effect that replaces every version can be applied without the key's content.
void Keyspace::apply_to_lost(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  erase_row(effect.database, effect.key);
  if (!effect.remove || !head.context.covers(applied_)) return mark_lost(effect.database, effect.key);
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
