// The rows that flushes have yet to write, in buckets by database and slot range of their keys, so that a flush takes
// some buckets at a time, and a range read that needs order sorts little at a time. Within a bucket they are unordered
// where commands touch them. A string's chunks are in the bucket of its key: they are flushed together.
//
// One worker's; a bucket that was taken is the flush's (flush.h).
#pragma once

#include <bitset>
#include <cstdint>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "base/ids.h"
#include "base/prefetch.h"
#include "base/slot.h"
#include "lmdb-store/rows/row.h"

namespace capstan::lmdb_store {

class DirtySet {
 public:
  static constexpr size_t kSlotsPerBucket = 16;
  static constexpr size_t kBucketsPerDatabase = kSlots / kSlotsPerBucket;
  static constexpr size_t kBuckets = size_t{kDatabases} * kBucketsPerDatabase;
  using Rows = std::vector<TableRow*>;
  struct Bucket {
    Rows keys;
    Rows elements;
    uint64_t bytes = 0;  // allocated for the rows
    size_t size() const { return keys.size() + elements.size(); }
  };

  // Of a key row's sort key.
  static constexpr size_t bucket_of(uint64_t sort_key) {
    const size_t database = sort_key >> 56, slot = (sort_key >> 40) & 0xffff;
    return database * kBucketsPerDatabase + slot / kSlotsPerBucket;
  }
  // Precondition: the row is dirty.
  static size_t bucket_of(const TableRow& row) {
    return row.has(TableRow::kElement) ? row.element_bucket() : bucket_of(row.sort_key);
  }

  // Adds the row, and notes its position in it.
  void add(TableRow* row, size_t bucket);
  // Whether a dirty row is in this set. If not, the running flush job has taken it.
  bool names(const TableRow* row) const { return is_odd_turn(bucket_of(*row)) == row->has(TableRow::kOddTurn); }
  // Another row of the same key takes the place of one that is named.
  void replace(const TableRow* row, TableRow* with);
  // Brings into the processor's caches what add() writes.
  void prefetch(size_t bucket) const {
    const auto& database = databases_[bucket / kBucketsPerDatabase];
    if (database) prefetch_line(std::to_address(database->buckets[bucket % kBucketsPerDatabase].keys.end()));
  }

  // Empties the bucket and returns its rows. Precondition: those that were taken before are clean, or added again.
  Bucket take(size_t bucket);
  // The element rows of a database.
  template <typename Visit>
  void for_each_element(Database database, Visit&& visit) const;
  // Forgets a database.
  void drop(Database database);

  // The bucket's key rows, in any order.
  std::span<TableRow* const> key_rows(size_t bucket) const {
    const auto& database = databases_[bucket / kBucketsPerDatabase];
    return database ? database->buckets[bucket % kBucketsPerDatabase].keys : std::span<TableRow* const>();
  }
  // The bucket's key rows in key order; sorts what was added since the last call.
  const Rows& sorted_key_rows(size_t bucket);

  size_t size() const { return size_; }
  bool empty() const { return size_ == 0; }
  uint64_t bytes() const { return bytes_; }

 private:
  struct DatabaseBuckets {
    std::vector<Bucket> buckets{kBucketsPerDatabase};
    std::vector<uint32_t> sorted = std::vector<uint32_t>(kBucketsPerDatabase);  // so many key rows are in order
    std::bitset<kBucketsPerDatabase> odd_turns;                                 // flips with each take()
  };
  Bucket& bucket(size_t index) { return databases_[index / kBucketsPerDatabase]->buckets[index % kBucketsPerDatabase]; }
  bool is_odd_turn(size_t index) const {
    return databases_[index / kBucketsPerDatabase]->odd_turns[index % kBucketsPerDatabase];
  }
  void note_position(TableRow& row, size_t index, size_t position) const;
  Bucket remove_rows(size_t bucket);
  static Rows& rows(Bucket& bucket, const TableRow* row) {
    return row->has(TableRow::kElement) ? bucket.elements : bucket.keys;
  }

  std::unique_ptr<DatabaseBuckets> databases_[kDatabases];
  size_t size_ = 0;
  uint64_t bytes_ = 0;
};

static_assert(DirtySet::kBuckets <= 1 << 16, "a row has 16 bits for its bucket");

// Key order: sort key, then the key's bytes.
inline bool in_key_order(const TableRow* a, const TableRow* b) {
  return a->sort_key != b->sort_key ? a->sort_key < b->sort_key : a->key() < b->key();
}

template <typename Visit>
void DirtySet::for_each_element(Database database, Visit&& visit) const {
  if (!databases_[database]) return;
  for (const Bucket& bucket : databases_[database]->buckets) {
    for (TableRow* row : bucket.elements) visit(row);
  }
}

}  // namespace capstan::lmdb_store
