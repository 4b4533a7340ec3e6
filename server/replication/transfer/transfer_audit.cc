#include "server/replication/transfer/transfer_audit.h"

#include <algorithm>
#include <utility>

#include "lmdb-store/keyspace/read_ahead.h"
#include "server/process/log.h"

namespace capstan {

bool TransferAudit::end_piece(const lmdb_store::Keyspace& keyspace, uint64_t from, uint64_t end,
                              const std::vector<MerkleBucket>* only) {
  using lmdb_store::SortKeyRange;
  const std::map<MerkleBucket, uint64_t> sums = std::exchange(sums_, {});
  const OpenBucket previous = std::exchange(open_, {});
  const auto matches = [&](MerkleBucket bucket) {
    const SortKeyRange range = SortKeyRange::of_bucket(bucket);
    const uint64_t expected = keyspace.slots().at(bucket_database(bucket), bucket_slot(bucket)).digest;
    const auto read = sums.find(bucket);
    uint64_t sum = read == sums.end() ? 0 : read->second;
    if (range.last < from || range.first >= end) return true;
    if (range.first < from) {
      if (previous.end != from || previous.expected != expected) return true;
      sum += previous.sum;
    }
    if (range.last < end) return sum == expected;
    open_ = {end, expected, sum};
    return true;
  };
  if (only != nullptr) return std::all_of(only->begin(), only->end(), matches);
  for (MerkleBucket bucket = lmdb_store::sort_key_bucket(from);
       bucket < kMerkleBuckets && SortKeyRange::of_bucket(bucket).first < end; ++bucket) {
    if (keyspace.slots().keys(bucket_database(bucket)) == 0)
      bucket = merkle_bucket(bucket_database(bucket), kSlots - 1);
    if (!matches(bucket)) return false;
  }
  return std::all_of(sums.begin(), sums.end(), [&](const auto& read) { return matches(read.first); });
}

void TransferLookahead::plan(lmdb_store::Keyspace& keyspace, lmdb_store::WantedRows& wanted) const {
  if (collection_ && element_)
    read_ahead_part(keyspace, collection_->first, collection_->second, *element_, kSliceBytes, wanted);
  const lmdb_store::SortKeyRange rest{sum_.next, lmdb_store::SortKeyRange::of_bucket(bucket_).last};
  if (bucket_ != kMerkleBuckets && rest.first <= rest.last)
    std::ranges::move(read_ahead_ranges(keyspace, {rest}, {.keys = slice_keys_}), std::back_inserter(wanted));
}

bool TransferLookahead::check_bucket(lmdb_store::Keyspace& keyspace, MerkleBucket bucket) {
  constexpr uint64_t kSliceKeys = 8192;
  const auto whole = lmdb_store::SortKeyRange::of_bucket(bucket);
  if (std::exchange(bucket_, bucket) != bucket) {
    sum_ = {.next = whole.first};
    slice_keys_ = kSliceKeys;
  }
  if (sum_.next > whole.last) return true;
  const lmdb_store::StoredSum slice = keyspace.damage().sum_stored(sum_.next, slice_keys_);
  if (sum_.next != whole.first && slice.recorded != sum_.recorded) {
    // A flush has changed the bucket. Larger slices make sure that the check ends.
    sum_ = {.next = whole.first};
    slice_keys_ *= 2;
    return false;
  }
  if (slice.next > whole.last && sum_.rows + slice.rows != slice.recorded) {
    log_warning("a state transfer met missing or outdated keys in slot " + std::to_string(bucket_slot(bucket)));
    keyspace.damage().report_damage();
    bucket_ = kMerkleBuckets;
    throw lmdb_store::DamagedData("a slot contradicts its digest");
  }
  sum_ = {sum_.rows + slice.rows, slice.recorded, slice.next};
  return sum_.next > whole.last;
}

bool TransferLookahead::check_collection(lmdb_store::Keyspace& keyspace, Database database,
                                         const rebuild_wire::Cursor::Part& sent) {
  if (const QualifiedKey name{database, sent.key}; collection_ != name) {
    collection_ = name;
    element_ = sent.element;
  }
  if (!element_) return true;
  std::optional<std::string_view> behind = *element_;
  KeyState slice;
  const bool more = keyspace.reader().part_of(database, sent.key, behind, kSliceBytes, slice);
  element_ = more ? std::optional(slice.elements().back().id) : std::nullopt;
  return !more;
}

}  // namespace capstan
