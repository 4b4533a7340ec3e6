#include "quorum/repair/repair_plan.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

namespace capstan {

bool RepairPlan::repairs(size_t replica) const {
  return std::any_of(orders.begin(), orders.end(), [replica](const Order& order) { return order.target == replica; });
}

RepairPlan plan_repair(std::span<const std::vector<MerkleLeaf>> differences, size_t voters, bool force) {
  using Digests = std::vector<std::optional<uint64_t>>;  // by replica; nullopt stands for the leader's digest
  std::map<MerkleBucket, Digests> buckets;
  for (size_t replica = 0; replica < differences.size(); ++replica) {
    for (const MerkleLeaf& leaf : differences[replica]) {
      buckets.try_emplace(leaf.bucket, differences.size()).first->second[replica] = leaf.digest;
    }
  }
  RepairPlan plan;
  plan.differing_buckets = buckets.size();
  std::map<std::pair<size_t, size_t>, std::vector<MerkleBucket>> copies;
  for (const auto& [bucket, digests] : buckets) {
    size_t winner = 0;
    size_t most_votes = 0;
    for (size_t replica = 0; replica < digests.size(); ++replica) {
      const auto votes = static_cast<size_t>(std::count(digests.begin(), digests.end(), digests[replica]));
      if (votes > most_votes) winner = replica;
      most_votes = std::max(most_votes, votes);
    }
    if (2 * most_votes <= voters && !force) {
      ++plan.unresolved_buckets;
      continue;
    }
    for (size_t replica = 0; replica < digests.size(); ++replica) {
      if (digests[replica] != digests[winner]) copies[{replica, winner}].push_back(bucket);
    }
  }
  for (auto& [pair, list] : copies) plan.orders.push_back({pair.first, pair.second, std::move(list)});
  return plan;
}

}  // namespace capstan
