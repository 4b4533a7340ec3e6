// The changes to key digests since some moment, from which a replica computes its Merkle tree as of a *cut*: a clock
// that the replica has passed, but perhaps never had. Replicas can so compare trees while they take writes. No I/O.
//
// Subtracting the changes of the records beyond the cut gives a key's digest at the cut, provided that those records
// were the last ones applied to the key. Otherwise the key is *contended*, and all replicas must leave it out.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "quorum/model/clock.h"
#include "quorum/repair/merkle_tree.h"

namespace capstan {

using QualifiedKey = std::pair<Database, std::string>;
using QualifiedKeys = std::set<QualifiedKey>;

class DigestHistory {
 public:
  static constexpr size_t kMaxBytes = size_t{16} << 20;

  // The record `dot` was applied to the key and added `change` to its digest. Changes of 0 must be reported too.
  void add(const Dot& dot, Database database, std::string_view key, uint64_t change);
  // Keys changed without a call of add(), as when a database is cleared. Exceeding kMaxBytes has the same effect.
  void invalidate();
  bool valid() const { return valid_; }

  // Precondition of both: valid(), and applied clock at construction <= cut <= applied clock now.
  QualifiedKeys contended(const Clock& cut) const;
  // Appends the corrections that take the current digests of all but the excluded keys back to the cut.
  void rewind(const Clock& cut, const QualifiedKeys& excluded, std::vector<MerkleLeaf>& leaves) const;

 private:
  struct Change {
    Dot dot;
    QualifiedKey key;
    uint64_t digest = 0;
  };

  std::vector<Change> changes_;
  size_t bytes_ = 0;
  bool valid_ = true;
};

}  // namespace capstan
