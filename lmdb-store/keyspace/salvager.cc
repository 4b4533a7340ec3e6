#include "lmdb-store/keyspace/salvager.h"

#include <atomic>
#include <optional>
#include <string>

#include "base/check.h"
#include "base/hash.h"
#include "lmdb-store/io/fault_guard.h"
#include "lmdb-store/keyspace/salvage.h"
#include "lmdb-store/keyspace/slot_count.h"

namespace capstan::lmdb_store {

std::unique_ptr<Salvage> Salvager::begin() const {
  CHECK(!flusher_.flushing());
  return std::make_unique<Salvage>(rows_.store(), rows_.row_keys(), meta_.stored());
}

Result<> Salvager::finish(Salvage& salvage) try {
  CHECK(!flusher_.flushing());
  if (Result<> installed = salvage.install(); !installed) return installed;
  ++salvages_;
  flusher_.note_store_replaced();
  expiry_.rewind();
  meta_.note_salvaged(salvage.lost());
  adopt_losses(salvage);
  damage_.invalidate_counts();
  slots_ = count_slots(rows_, logs_);
  return {};
} catch (const DamagedData& damage) {
  stop_for_storage_failure(std::string(damage.what()) + " right after it was rewritten. Replace the disk.");
}

Result<> Salvager::salvage_now() {
  const std::unique_ptr<Salvage> salvage = begin();
  const Result<> done = salvage->run(std::atomic<bool>(false));
  return done ? finish(*salvage) : done;
}

void Salvager::prepare_replay(Database database, std::string_view key) try {
  if (in_recovery_ && !flusher_.flushing()) rows_.target(database, key);
} catch (const DamagedData&) {
  in_recovery_ = salvage_now().ok();  // a salvage that has failed is not repeated for every record
}

// The buckets in which these rows can be trusted, with the sum of the rows' digests. In an outdated bucket they may
// stem from the outdated page, unless they add up to the slot's digest.
std::map<MerkleBucket, uint64_t> Salvager::trusted_buckets(const std::vector<TableRow*>& rows,
                                                           const Salvage& salvage) const {
  std::map<MerkleBucket, uint64_t> sums;
  for (const TableRow* const row : rows) {
    sums[sort_key_bucket(row->sort_key)] += standing_of(row, hash64(row->key()), logs_).digest;
  }
  std::erase_if(sums, [&](const auto& entry) {
    const auto [bucket, sum] = entry;
    return salvage.is_outdated(bucket) && sum != slots_.at(bucket_database(bucket), bucket_slot(bucket)).digest;
  });
  return sums;
}

// A row in memory was verified when it was loaded, or is newer than the file. So it replaces the row that was lost.
void Salvager::adopt_losses(const Salvage& salvage) {
  if (salvage.lost().empty()) return;
  LostKeys lost = salvage.lost();
  for (Database database = 0; database < kDatabases; ++database) {
    if (rows_.cleared(database)) lost.remove(SortKeyRange::of_database(database));
  }
  std::vector<TableRow*> known;
  rows_.key_rows().for_each([&](TableRow* row) {
    if (!lost.contains(row->sort_key)) return;
    if (!row->absent() || row->has(TableRow::kDirty) || salvage.is_outdated(sort_key_bucket(row->sort_key)))
      known.push_back(row);
  });
  rows_.set_complete(false);  // an outdated page may bring deleted rows back
  const std::map<MerkleBucket, uint64_t> trusted = trusted_buckets(known, salvage);
  for (TableRow* const row : known) {
    const std::string key(row->key());
    const SortKeyRange range{row->sort_key, row->sort_key};
    const MerkleBucket bucket = sort_key_bucket(row->sort_key);
    KeyTarget target{sort_key_database(row->sort_key), key, hash64(key), row};
    const RowStanding standing = standing_of(row, target.hash, logs_);
    if (row->has(TableRow::kDirty)) lost.forget_digests(range);  // the file's digest is outdated
    if (salvage.is_broken(standing.generation)) {
      writer_.store_state(target, {});
      continue;
    }
    if (trusted.contains(bucket)) {
      const std::optional<uint64_t> sum = lost.digest(bucket);
      lost.remove(range);
      if (sum) lost.set_digest(bucket, *sum - standing.digest);
    }
    // Even if the key stays lost: the slot statistics require that a clean row equals the file's.
    writer_.rewrite(target);
  }
  lost_.merge(lost);
}

}  // namespace capstan::lmdb_store
