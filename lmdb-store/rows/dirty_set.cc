#include "lmdb-store/rows/dirty_set.h"

#include <algorithm>

#include "base/check.h"

namespace capstan::lmdb_store {

void DirtySet::note_position(TableRow& row, size_t index, size_t position) const {
  if (row.has(TableRow::kElement)) row.set_element_bucket(static_cast<uint16_t>(index));
  is_odd_turn(index) ? row.set(TableRow::kOddTurn) : row.unset(TableRow::kOddTurn);
  row.dirty_index = static_cast<uint16_t>(position);
}

void DirtySet::add(TableRow* row, size_t index) {
  auto& database = databases_[index / kBucketsPerDatabase];
  if (!database) [[unlikely]]
    database = std::make_unique<DatabaseBuckets>();
  Bucket& its = bucket(index);
  its.bytes += row->allocated_bytes();
  bytes_ += row->allocated_bytes();
  Rows& named = rows(its, row);
  note_position(*row, index, named.size());
  named.push_back(row);
  ++size_;
}

void DirtySet::replace(const TableRow* row, TableRow* with) {
  Bucket& its = bucket(bucket_of(*row));
  its.bytes += with->allocated_bytes() - row->allocated_bytes();
  bytes_ += with->allocated_bytes() - row->allocated_bytes();
  Rows& named = rows(its, row);
  size_t position = row->dirty_index;
  while (position < named.size() && named[position] != row) position += size_t{UINT16_MAX} + 1;
  CHECK(position < named.size());
  note_position(*with, bucket_of(*row), position);
  named[position] = with;
}

DirtySet::Bucket DirtySet::take(size_t bucket) {
  Bucket taken = remove_rows(bucket);
  if (taken.size() != 0) databases_[bucket / kBucketsPerDatabase]->odd_turns.flip(bucket % kBucketsPerDatabase);
  return taken;
}

DirtySet::Bucket DirtySet::remove_rows(size_t bucket) {
  auto& database = databases_[bucket / kBucketsPerDatabase];
  if (!database) return {};
  const size_t index = bucket % kBucketsPerDatabase;
  Bucket taken = std::exchange(database->buckets[index], {});
  if (taken.size() == 0) return taken;
  database->sorted[index] = 0;
  size_ -= taken.size();
  bytes_ -= taken.bytes;
  return taken;
}

// The turns do not change, because a flush may still have rows of the database.
void DirtySet::drop(Database database) {
  if (!databases_[database]) return;
  for (size_t index = 0; index < kBucketsPerDatabase; ++index) remove_rows(database * kBucketsPerDatabase + index);
}

const DirtySet::Rows& DirtySet::sorted_key_rows(size_t bucket) {
  static const Rows kNone;
  auto& database = databases_[bucket / kBucketsPerDatabase];
  if (!database) return kNone;
  Rows& rows = database->buckets[bucket % kBucketsPerDatabase].keys;
  uint32_t& sorted = database->sorted[bucket % kBucketsPerDatabase];
  if (sorted == rows.size()) return rows;
  std::sort(rows.begin() + sorted, rows.end(), in_key_order);
  std::inplace_merge(rows.begin(), rows.begin() + sorted, rows.end(), in_key_order);
  for (size_t i = 0; i < rows.size(); ++i) rows[i]->dirty_index = static_cast<uint16_t>(i);
  sorted = static_cast<uint32_t>(rows.size());
  return rows;
}

}  // namespace capstan::lmdb_store
