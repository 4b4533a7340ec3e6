#include "server/replication/transfer_audit.h"

#include <algorithm>
#include <utility>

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
    if (!keyspace.lost().empty() && !keyspace.lost().ranges(range).empty()) return true;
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
    if (keyspace.keys(bucket_database(bucket)) == 0) bucket = merkle_bucket(bucket_database(bucket), kSlots - 1);
    if (!matches(bucket)) return false;
  }
  return std::all_of(sums.begin(), sums.end(), [&](const auto& read) { return matches(read.first); });
}

}  // namespace capstan
