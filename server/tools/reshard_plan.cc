#include "server/tools/reshard_plan.h"

#include <algorithm>
#include <queue>
#include <tuple>

namespace capstan::tools {
namespace {

// The slots count a little, so that empty shards become equal too.
uint64_t weight_of(const SizedShard& shard) {
  constexpr uint64_t kBytesPerSlot = 16;
  return shard.bytes + kBytesPerSlot * shard.slots.size();
}

// ---- splits

// Into how many parts each shard is divided. The next part always goes to the shard whose parts are largest.
std::vector<uint32_t> count_parts(const std::vector<SizedShard>& shards, size_t wanted) {
  std::vector<uint32_t> parts(shards.size(), 1);
  std::priority_queue<std::tuple<bool, uint64_t, size_t>> largest;
  const auto offer = [&](size_t i) {
    if (parts[i] < shards[i].slots.size()) largest.emplace(shards[i].is_divisible, weight_of(shards[i]) / parts[i], i);
  };
  for (size_t i = 0; i < shards.size(); ++i) offer(i);
  for (size_t count = shards.size(); count < wanted; ++count) {
    const size_t i = std::get<2>(largest.top());
    largest.pop();
    ++parts[i];
    offer(i);
  }
  return parts;
}

// The server can only halve the bytes. For an odd number of parts, they are taken to be spread evenly over the slots.
void plan_splits(const SizedShard& shard, uint32_t parts, std::vector<ReshardStep>& steps) {
  if (parts == 1) return;
  const uint32_t moved_parts = parts / 2;
  const auto at = static_cast<Slot>(shard.slots.end - shard.slots.size() * moved_parts / parts);
  const SizedShard moved{std::nullopt, {at, shard.slots.end}, shard.bytes / parts * moved_parts};
  steps.push_back({.source = shard, .moved = moved, .halves = parts % 2 == 0});
  plan_splits({shard.id, {shard.slots.first, at}, shard.bytes - moved.bytes}, parts - moved_parts, steps);
  plan_splits(moved, moved_parts, steps);
}

// ---- merges

// Numbers the fewest groups of neighbours that each weigh at most `most`.
std::vector<size_t> group_neighbours(const std::vector<SizedShard>& shards, uint64_t most) {
  std::vector<size_t> groups;
  size_t group = 0;
  uint64_t weight = 0;
  for (const SizedShard& shard : shards) {
    weight += weight_of(shard);
    if (weight > most && !groups.empty()) {
      ++group;
      weight = weight_of(shard);
    }
    groups.push_back(group);
  }
  return groups;
}

// At most `wanted` groups, of which the heaviest is as light as possible.
std::vector<size_t> lightest_groups(const std::vector<SizedShard>& shards, size_t wanted) {
  uint64_t low = 0;
  uint64_t high = 0;
  for (const SizedShard& shard : shards) high += weight_of(shard);
  while (low < high) {
    const uint64_t middle = low + (high - low) / 2;
    if (group_neighbours(shards, middle).back() < wanted) {
      high = middle;
    } else {
      low = middle + 1;
    }
  }
  return group_neighbours(shards, high);
}

// Within the groups the lightest pair merges first. Its smaller shard moves, unless that is shard 0.
void plan_merges(std::vector<SizedShard> shards, size_t wanted, std::vector<ReshardStep>& steps) {
  std::vector<size_t> groups = lightest_groups(shards, wanted);
  while (shards.size() > wanted) {
    std::pair<uint64_t, size_t> lightest{UINT64_MAX, 0};
    for (size_t i = 0; i + 1 < shards.size(); ++i) {
      if (groups[i] == groups[i + 1])
        lightest = std::min(lightest, {weight_of(shards[i]) + weight_of(shards[i + 1]), i});
    }
    const SizedShard lower = shards[lightest.second];
    const SizedShard upper = shards[lightest.second + 1];
    const bool keeps_lower = lower.id == 0u || lower.bytes >= upper.bytes;
    const SizedShard& source = keeps_lower ? upper : lower;
    const std::optional<ShardId> kept = keeps_lower ? lower.id : upper.id;
    steps.push_back({.source = source, .moved = {kept, source.slots, source.bytes}, .merges = true});
    shards[lightest.second + 1] = {kept, {lower.slots.first, upper.slots.end}, lower.bytes + upper.bytes};
    shards.erase(shards.begin() + static_cast<ptrdiff_t>(lightest.second));
    groups.erase(groups.begin() + static_cast<ptrdiff_t>(lightest.second));
  }
}

}  // namespace

std::vector<ReshardStep> plan_resharding(const std::vector<SizedShard>& shards, size_t wanted) {
  std::vector<ReshardStep> steps;
  if (wanted < shards.size()) plan_merges(shards, wanted, steps);
  const std::vector<uint32_t> parts = count_parts(shards, wanted);
  for (size_t i = 0; i < shards.size(); ++i) plan_splits(shards[i], parts[i], steps);
  return steps;
}

}  // namespace capstan::tools
