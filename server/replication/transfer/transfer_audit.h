// Compares the keys that the source of a state transfer reads with their buckets' digests. A page that a lost write
// has left outdated has valid checksums, and would otherwise be copied to the other replica.
#pragma once

#include <map>
#include <vector>

#include "lmdb-store/keyspace/keyspace.h"
#include "server/replication/transfer/rebuild_wire.h"

namespace capstan {

class TransferAudit {
 public:
  // Once for each key that begins in the current piece.
  void add(MerkleBucket bucket, uint64_t digest) { sums_[bucket] += digest; }
  // The piece has covered the sort keys [from, end), of the buckets in `only` if that is given. Returns false if a
  // bucket differs. A bucket that is written between two of its pieces is skipped.
  bool end_piece(const lmdb_store::Keyspace& keyspace, uint64_t from, uint64_t end,
                 const std::vector<MerkleBucket>* only);

 private:
  struct OpenBucket {
    uint64_t end = 0;
    uint64_t expected = 0;
    uint64_t sum = 0;
  };

  std::map<MerkleBucket, uint64_t> sums_;
  OpenBucket open_;  // in which the previous piece ended
};

// The receiver of a partial transfer erases its own copies as a piece arrives. So before a piece ends inside a bucket
// or a large collection, the source reads the rest of it, a slice per request. Damage there is then found while the
// receiver still has its copies.
class TransferLookahead {
 public:
  // Both return false while there is more to read, and throw DamagedData.
  bool check_bucket(lmdb_store::Keyspace& keyspace, MerkleBucket bucket);
  bool check_collection(lmdb_store::Keyspace& keyspace, Database database, const rebuild_wire::Cursor::Part& sent);
  // Adds what their next slices read.
  void plan(lmdb_store::Keyspace& keyspace, lmdb_store::WantedRows& wanted) const;

 private:
  static constexpr uint64_t kSliceBytes = 512 << 10;

  MerkleBucket bucket_ = kMerkleBuckets;
  lmdb_store::StoredSum sum_;
  uint64_t slice_keys_ = 0;
  std::optional<QualifiedKey> collection_;
  std::optional<std::string> element_;  // the last one that was read; none at the end
};

}  // namespace capstan
