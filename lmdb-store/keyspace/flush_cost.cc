#include "lmdb-store/keyspace/flush_cost.h"

#include <unistd.h>

#include <algorithm>
#include <cmath>

namespace capstan::lmdb_store {
namespace {

constexpr double kCostPageBytes = 4096;

uint64_t lmdb_page_bytes() {
  constexpr uint64_t kLargestPage = 32 << 10;
  static const uint64_t bytes = std::min(static_cast<uint64_t>(sysconf(_SC_PAGESIZE)), kLargestPage);
  return bytes;
}

double as_real(uint64_t number) { return static_cast<double>(number); }

// How many different pages so many random changes hit.
double pages_hit(double pages, double changes) { return pages > 0 ? -pages * std::expm1(-changes / pages) : 0; }

// Bucket by bucket, because a copy in key order or a common hash tag puts all changes into a few.
double key_leaves_hit(Keyspace& keyspace, double leaves_per_key, double new_share) {
  double hit = 0;
  for (size_t bucket = 0; bucket < DirtySet::kBuckets; ++bucket) {
    const size_t rows = keyspace.rows().dirty().key_rows(bucket).size();
    if (rows == 0) continue;
    const auto database = static_cast<Database>(bucket / DirtySet::kBucketsPerDatabase);
    const auto first = static_cast<Slot>(bucket % DirtySet::kBucketsPerDatabase * DirtySet::kSlotsPerBucket);
    const uint64_t keys = keyspace.slots().keys(database, first, static_cast<Slot>(first + DirtySet::kSlotsPerBucket));
    hit += pages_hit((as_real(keys) - as_real(rows) * new_share) * leaves_per_key, as_real(rows));
  }
  return hit;
}

}  // namespace

FlushCost FlushCost::estimate(Keyspace& keyspace, const StoreStatistics& file) {
  const TableStatistics& stored = file.tables[index_of(Table::kKeys)];
  double keys = 0;
  double expiring = 0;
  double rows = 0;
  for (Database database = 0; database < kDatabases; ++database) {
    keys += as_real(keyspace.slots().keys(database));
    expiring += as_real(keyspace.slots().expiring(database));
  }
  for (size_t bucket = 0; bucket < DirtySet::kBuckets; ++bucket)
    rows += as_real(keyspace.rows().dirty().key_rows(bucket).size());
  const double stored_keys = as_real(stored.entries) + 1;
  // Of the dirty rows. It is negative if more keys were deleted than created.
  const double new_share = std::clamp((keys - stored_keys) / (rows + 1), -1.0, 1.0);

  FlushCost cost{.scattered_pages = key_leaves_hit(keyspace, as_real(stored.leaf_pages) / stored_keys, new_share),
                 .stored_pages = as_real(file.used_bytes) / kCostPageBytes};
  // A large value has pages of its own.
  const double large_share = std::min(as_real(stored.overflow_pages) / stored_keys, 1.0);
  cost.scattered_pages += rows * (1 - std::abs(new_share)) * large_share;
  // The expiry index has another order, so each transaction hits its leaves anew.
  constexpr double kEntriesPerExpiryLeaf = 64;
  constexpr double kRowsPerTransaction = 1024;
  cost.scattered_pages += rows / kRowsPerTransaction *
                          pages_hit(expiring / kEntriesPerExpiryLeaf, kRowsPerTransaction * expiring / (keys + 1));
  cost.scattered_pages += as_real(keyspace.collections().replaced_pages());
  for (const TableStatistics& table : file.tables) cost.stored_entries += as_real(table.entries);
  return cost;
}

// The rows' own bytes may fill their pages only half. With the longest keys, a branch page has few children.
uint64_t FlushCost::max_growth(const NewRows& rows, uint64_t used_bytes) {
  constexpr uint64_t kSlotTableBytes = 1 << 20;
  const uint64_t split_bytes = rows.count * lmdb_page_bytes();
  return std::min(split_bytes + split_bytes / 4, used_bytes) + std::min(split_bytes, kSlotTableBytes) + 2 * rows.bytes;
}

NewRows FlushCost::unflushed_rows(Keyspace& keyspace) {
  const uint64_t keys = keyspace.rows().dirty().size() + keyspace.credit().proposed_keys();
  return {keys * (split_bytes_per_row(keyspace) / lmdb_page_bytes()), keyspace.memory().dirty_bytes()};
}

uint64_t FlushCost::split_bytes_per_row(Keyspace& keyspace) {
  const uint64_t page_bytes = lmdb_page_bytes();
  for (Database database = 0; database < kDatabases; ++database) {
    if (keyspace.slots().expiring(database) > 0) return 2 * page_bytes;
  }
  return page_bytes;
}

bool FlushCost::favours_merge(double disk_speed) const {
  constexpr double kMinScatteredPages = 1024;  // fewer are not worth a new file
  // Rough CPU times of copying.
  constexpr double kSecondsPerPage = 6e-6;
  constexpr double kSecondsPerEntry = 0.4e-6;
  return scattered_pages >= std::max(kMinScatteredPages, stored_pages * kCostPageBytes / kBytesPerRequest) &&
         scattered_pages / disk_speed > stored_pages * kSecondsPerPage + stored_entries * kSecondsPerEntry;
}

}  // namespace capstan::lmdb_store
