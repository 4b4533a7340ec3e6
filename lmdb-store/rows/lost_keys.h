// The keys whose content a replica has lost to damage, as ranges of sort keys (row_key.h). A key whose name is known is
// a range of one. Where the name is lost too, the range covers every place at which the key may have been.
//
// A bucket may also have the sum of its lost keys' digests. By it, a lagging replica can tell that its own copies of
// these keys are still current.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "base/bytes.h"
#include "lmdb-store/rows/row_key.h"
#include "quorum/repair/merkle_tree.h"

namespace capstan::lmdb_store {

struct SortKeyRange {
  uint64_t first = 0;
  uint64_t last = 0;  // inclusive

  static SortKeyRange of_key(Database database, std::string_view key);
  static constexpr SortKeyRange of_bucket(MerkleBucket bucket) {
    const uint64_t start = sort_key(bucket_database(bucket), bucket_slot(bucket), 0);
    return {start, start | sort_key_hash(UINT64_MAX)};
  }
  static constexpr SortKeyRange of_database(Database database) {
    return {sort_key(database, 0, 0), sort_key(database, kSlots - 1, UINT64_MAX)};
  }
};

constexpr MerkleBucket sort_key_bucket(uint64_t key) {
  return merkle_bucket(sort_key_database(key), sort_key_slot(key));
}
constexpr bool is_valid_sort_key(uint64_t key) {
  return sort_key_database(key) < kDatabases && sort_key_slot(key) < kSlots;
}

class LostKeys {
 public:
  bool empty() const { return ranges_.empty(); }
  size_t size() const { return ranges_.size(); }
  bool contains(uint64_t key) const;
  bool contains_key(Database database, std::string_view key) const {
    return !empty() && contains(SortKeyRange::of_key(database, key).first);
  }
  // The parts that lie within `bounds`, ascending.
  std::vector<SortKeyRange> ranges(SortKeyRange bounds = {0, UINT64_MAX}) const;
  // Ascending. Precondition: all ranges are of valid sort keys.
  std::vector<MerkleBucket> buckets() const;

  // Both forget the digests of the buckets whose losses they touch.
  void add(SortKeyRange range);
  void remove(SortKeyRange range);
  // Adds the losses of other keys in these buckets, with their digests.
  void merge(const LostKeys& more, const std::vector<MerkleBucket>& in_buckets);
  void merge(const LostKeys& more) { merge(more, more.buckets()); }

  std::optional<uint64_t> digest(MerkleBucket bucket) const;
  // Does nothing for a bucket without losses.
  void set_digest(MerkleBucket bucket, uint64_t sum);
  void forget_digests(SortKeyRange range);

  std::string encode() const;
  // Returns nullopt unless every range consists of valid sort keys of one database.
  static std::optional<LostKeys> decode(std::string_view bytes);
  bool operator==(const LostKeys&) const = default;

 private:
  std::map<uint64_t, uint64_t> ranges_;   // last -> first; disjoint
  std::map<uint64_t, uint64_t> digests_;  // by the last sort key of the bucket
};

}  // namespace capstan::lmdb_store
