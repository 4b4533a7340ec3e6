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

struct ReplicaCounts {
  // Of the shard, absent ones included.
  size_t replicas = 0;
  size_t voters = 0;
  // In a comparison, the voters have the indexes below this.
  size_t compared_voters = 0;
};

// differences[i]: the leaves in which replica i differs from the leader.
//
// If more than half of the voters have one content, it wins unless another is as common. Otherwise a content wins if
// more than half of all replicas have it. So replicas that do not vote can decide between the voters or prevent a
// repair, but never overrule the voters: they may all be copies of one faulty replica.
//
// With `force` the most common content wins, and the lowest index breaks ties.
RepairPlan plan_repair(std::span<const std::vector<MerkleLeaf>> differences, ReplicaCounts counts, bool force);

}  // namespace capstan
