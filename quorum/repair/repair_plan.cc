#include "quorum/repair/repair_plan.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

namespace capstan {
namespace {

using Digest = std::optional<uint64_t>;  // nullopt stands for the leader's digest
using Digests = std::vector<Digest>;     // by replica

size_t copies_of(const Digest& digest, std::span<const Digest> among) {
  return static_cast<size_t>(std::count(among.begin(), among.end(), digest));
}

// Returns the first replica that has the most common digest.
size_t most_common(const Digests& digests) {
  const auto rarer = [&](const Digest& a, const Digest& b) { return copies_of(a, digests) < copies_of(b, digests); };
  return static_cast<size_t>(std::max_element(digests.begin(), digests.end(), rarer) - digests.begin());
}

bool has_majority(const Digests& digests, size_t replica, ReplicaCounts counts) {
  const std::span<const Digest> of_voters = std::span(digests).first(counts.compared_voters);
  const auto has_most_voters = [&](const Digest& digest) { return 2 * copies_of(digest, of_voters) > counts.voters; };
  const Digest& candidate = digests[replica];
  const size_t copies = copies_of(candidate, digests);
  if (!has_most_voters(candidate))
    return 2 * copies > counts.replicas && std::none_of(of_voters.begin(), of_voters.end(), has_most_voters);
  return std::all_of(digests.begin(), digests.end(),
                     [&](const Digest& other) { return other == candidate || copies_of(other, digests) < copies; });
}

}  // namespace

bool RepairPlan::repairs(size_t replica) const {
  return std::any_of(orders.begin(), orders.end(), [replica](const Order& order) { return order.target == replica; });
}

RepairPlan plan_repair(std::span<const std::vector<MerkleLeaf>> differences, ReplicaCounts counts, bool force) {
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
    const size_t winner = most_common(digests);
    if (!force && !has_majority(digests, winner, counts)) {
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
