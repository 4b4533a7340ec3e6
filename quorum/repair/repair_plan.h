// Decides, bucket by bucket, which replicas are right and where the others copy from. No I/O.
#pragma once

#include <span>
#include <vector>

#include "quorum/repair/merkle_tree.h"

namespace capstan {

struct RepairPlan {
  // Replicas are named by their index in the comparison. The leader is 0.
  struct Order {
    size_t target = 0;
    size_t source = 0;
    std::vector<MerkleBucket> buckets;  // ascending
  };

  std::vector<Order> orders;
  uint64_t differing_buckets = 0;
  uint64_t unresolved_buckets = 0;

  bool repairs(size_t replica) const;
};

// differences[i]: the leaves in which replica i differs from the leader. A content wins if more than half of all
// `voters` have it, absent ones counted. With `force` the most common content wins, and the lowest index breaks ties.
RepairPlan plan_repair(std::span<const std::vector<MerkleLeaf>> differences, size_t voters, bool force);

}  // namespace capstan
