// Compares the keys that the source of a state transfer reads with their buckets' digests. A page that a lost write
// has left outdated has valid checksums, and would otherwise be copied to the other replica.
#pragma once

#include <map>
#include <vector>

#include "lmdb-store/keyspace/keyspace.h"

namespace capstan {

class TransferAudit {
 public:
  // Once for each key that begins in the current piece.
  void add(MerkleBucket bucket, uint64_t digest) { sums_[bucket] += digest; }
  // The piece has covered the sort keys [from, end), of the buckets in `only` if that is given. Returns false if a
  // bucket differs. Buckets with lost keys are skipped, and so is one that is written between two of its pieces.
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

}  // namespace capstan
