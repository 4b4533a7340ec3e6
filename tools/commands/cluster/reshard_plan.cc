#include "tools/commands/cluster/reshard_plan.h"

#include <algorithm>
#include <numeric>
#include <queue>
#include <set>
#include <tuple>

namespace capstan::tools {
namespace {

// The slots count a little, so that empty shards become equal too.
uint64_t size_of(const SizedShard& shard) {
  constexpr uint64_t kBytesPerSlot = 16;
  return shard.bytes + kBytesPerSlot * shard.slots.size();
}

// Weighs shards by their load. All bytes together count a tenth as much as all load, so they decide among shards
// that are idle or about equally busy.
class ShardScale {
 public:
  ShardScale(const std::vector<SizedShard>& shards, const SlotLoad& load) : load_(load) {
    for (const SizedShard& shard : shards) {
      bytes_ += shard.bytes;
      size_ += size_of(shard);
    }
  }

  const SlotLoad& load() const { return load_; }
  uint64_t weight(const SizedShard& shard) const { return size_of(shard) + weight_of_load(load_.of(shard.slots)); }

  // Whether a split can take a noticeable load off the slots.
  bool can_divide_load(SlotRange slots) const {
    const uint64_t all = load_.of(slots);
    if (all == 0) return false;
    const uint64_t movable = all - load_.of(load_.busiest(slots));
    return 10 * movable > all && 50 * movable > load_.total();
  }

  // How much one of so many parts gains from a further split. If a part is mostly one slot, that slot does not count.
  uint64_t part_weight(const SizedShard& shard, uint32_t parts, uint64_t busiest) const {
    const uint64_t all = load_.of(shard.slots);
    const uint64_t divisible = 3 * all > 4 * busiest * parts ? all : all - busiest;
    return (size_of(shard) + weight_of_load(divisible)) / parts;
  }

  std::string load_share(SlotRange slots) const { return share_text(load_.of(slots), load_.total()) + " of the load"; }
  std::string byte_share(uint64_t bytes) const { return share_text(bytes, bytes_) + " of the bytes"; }

 private:
  uint64_t weight_of_load(uint64_t load) const {
    if (load == 0) return 0;
    return static_cast<uint64_t>(10 * static_cast<double>(size_) * static_cast<double>(load) /
                                 static_cast<double>(load_.total()));
  }

  const SlotLoad& load_;
  uint64_t bytes_ = 0;
  uint64_t size_ = 0;
};

// ---- splits

// Into how many parts each shard is divided. The next part always goes to the shard whose parts are heaviest.
std::vector<uint32_t> count_parts(const std::vector<SizedShard>& shards, size_t wanted, const ShardScale& scale) {
  std::vector<uint32_t> parts(shards.size(), 1);
  std::vector<std::optional<uint64_t>> busiest(shards.size());  // nullopt: a split cannot divide the load
  std::priority_queue<std::tuple<bool, uint64_t, size_t>> heaviest;
  const auto offer = [&](size_t i) {
    if (parts[i] >= shards[i].slots.size()) return;
    const uint64_t weight =
        busiest[i] ? scale.part_weight(shards[i], parts[i], *busiest[i]) : size_of(shards[i]) / parts[i];
    heaviest.emplace(shards[i].is_divisible || busiest[i].has_value(), weight, i);
  };
  for (size_t i = 0; i < shards.size(); ++i) {
    if (scale.can_divide_load(shards[i].slots)) busiest[i] = scale.load().of(scale.load().busiest(shards[i].slots));
    offer(i);
  }
  for (size_t count = shards.size(); count < wanted; ++count) {
    const size_t i = std::get<2>(heaviest.top());
    heaviest.pop();
    ++parts[i];
    offer(i);
  }
  return parts;
}

// The first slot of `moved_parts` of all `parts`, such that they get their share of the load as nearly as possible.
// Of equally good slots it takes the one nearest to `even`. Each part keeps at least one slot.
Slot slot_by_load(SlotRange slots, uint32_t parts, uint32_t moved_parts, Slot even, const SlotLoad& load) {
  const auto distance = [](uint64_t a, uint64_t b) { return std::max(a, b) - std::min(a, b); };
  const uint64_t wanted = load.of(slots) * moved_parts;
  std::tuple<uint64_t, uint64_t, Slot> best{UINT64_MAX, 0, even};
  for (auto at = static_cast<Slot>(slots.first + parts - moved_parts); at + moved_parts <= slots.end; ++at)
    best = std::min(best, {distance(load.of(SlotRange{at, slots.end}) * parts, wanted), distance(at, even), at});
  return std::get<2>(best);
}

std::string split_reason(const SizedShard& shard, SlotRange moved, bool by_load, const ShardScale& scale) {
  const SlotLoad& load = scale.load();
  if (by_load) {
    return "it has " + scale.load_share(shard.slots) + ", and " + share_text(load.of(moved), load.of(shard.slots)) +
           " of that moves";
  }
  const std::string size =
      shard.bytes == 0 ? share_text(shard.slots.size(), kSlots) + " of the slots" : scale.byte_share(shard.bytes);
  return "it has " + size + (load.total() == 0 ? "" : ", and no load that a split can divide");
}

// The server can only halve the bytes. For other cuts, they are taken to be spread evenly over the slots.
void plan_splits(const SizedShard& shard, uint32_t parts, const ShardScale& scale, std::vector<ReshardStep>& steps) {
  if (parts == 1) return;
  const uint32_t moved_parts = parts / 2;
  const bool by_load = scale.can_divide_load(shard.slots);
  const auto even = static_cast<Slot>(shard.slots.end - shard.slots.size() * moved_parts / parts);
  const Slot at = by_load ? slot_by_load(shard.slots, parts, moved_parts, even, scale.load()) : even;
  const SlotRange slots{at, shard.slots.end};
  const SizedShard moved{std::nullopt, slots,
                         by_load ? shard.bytes * slots.size() / shard.slots.size() : shard.bytes / parts * moved_parts};
  steps.push_back({.source = shard,
                   .moved = moved,
                   .border = at,
                   .halves = !by_load && parts % 2 == 0,
                   .reason = split_reason(shard, slots, by_load, scale)});
  plan_splits({shard.id, {shard.slots.first, at}, shard.bytes - moved.bytes}, parts - moved_parts, scale, steps);
  plan_splits(moved, moved_parts, scale, steps);
}

// ---- merges

// Numbers the fewest groups of neighbours that each weigh at most `most`.
std::vector<size_t> group_neighbours(const std::vector<SizedShard>& shards, uint64_t most, const ShardScale& scale) {
  std::vector<size_t> groups;
  size_t group = 0;
  uint64_t weight = 0;
  for (const SizedShard& shard : shards) {
    weight += scale.weight(shard);
    if (weight > most && !groups.empty()) {
      ++group;
      weight = scale.weight(shard);
    }
    groups.push_back(group);
  }
  return groups;
}

// At most `wanted` groups, of which the heaviest is as light as possible.
std::vector<size_t> lightest_groups(const std::vector<SizedShard>& shards, size_t wanted, const ShardScale& scale) {
  uint64_t low = 0;
  uint64_t high = 0;
  for (const SizedShard& shard : shards) high += scale.weight(shard);
  while (low < high) {
    const uint64_t middle = low + (high - low) / 2;
    if (group_neighbours(shards, middle, scale).back() < wanted) {
      high = middle;
    } else {
      low = middle + 1;
    }
  }
  return group_neighbours(shards, high, scale);
}

// Within the groups the lightest pair merges first. Its smaller shard moves, unless that is shard 0.
void plan_merges(std::vector<SizedShard> shards, size_t wanted, const ShardScale& scale,
                 std::vector<ReshardStep>& steps) {
  std::vector<size_t> groups = lightest_groups(shards, wanted, scale);
  while (shards.size() > wanted) {
    std::pair<uint64_t, size_t> lightest{UINT64_MAX, 0};
    for (size_t i = 0; i + 1 < shards.size(); ++i) {
      if (groups[i] == groups[i + 1])
        lightest = std::min(lightest, {scale.weight(shards[i]) + scale.weight(shards[i + 1]), i});
    }
    const SizedShard lower = shards[lightest.second];
    const SizedShard upper = shards[lightest.second + 1];
    const bool keeps_lower = lower.id == 0u || lower.bytes >= upper.bytes;
    const SizedShard& source = keeps_lower ? upper : lower;
    const std::optional<ShardId> kept = keeps_lower ? lower.id : upper.id;
    const SizedShard both{kept, {lower.slots.first, upper.slots.end}, lower.bytes + upper.bytes};
    const std::string load = scale.load().total() == 0 ? "" : scale.load_share(both.slots) + " and ";
    steps.push_back({.source = source,
                     .moved = {kept, source.slots, source.bytes},
                     .border = upper.slots.first,
                     .merges = true,
                     .reason = "together they have " + load + scale.byte_share(both.bytes)});
    shards[lightest.second + 1] = both;
    shards.erase(shards.begin() + static_cast<ptrdiff_t>(lightest.second));
    groups.erase(groups.begin() + static_cast<ptrdiff_t>(lightest.second));
  }
}

}  // namespace

SlotLoad::SlotLoad(const std::vector<uint64_t>& by_slot) : below_(kSlots + 1) {
  std::partial_sum(by_slot.begin(), by_slot.end(), below_.begin() + 1);
}

Slot SlotLoad::busiest(SlotRange slots) const {
  Slot busiest = slots.first;
  for (Slot slot = slots.first; slot < slots.end; ++slot) {
    if (of(slot) > of(busiest)) busiest = slot;
  }
  return busiest;
}

std::string share_text(uint64_t part, uint64_t whole) {
  if (part == 0 || whole == 0) return "0%";
  return 100 * part < whole ? "<1%" : std::to_string((100 * part + whole / 2) / whole) + '%';
}

std::vector<ReshardStep> plan_resharding(const std::vector<SizedShard>& shards, size_t wanted, const SlotLoad& load) {
  const ShardScale scale(shards, load);
  std::vector<ReshardStep> steps;
  if (wanted < shards.size()) plan_merges(shards, wanted, scale, steps);
  const std::vector<uint32_t> parts = count_parts(shards, wanted, scale);
  for (size_t i = 0; i < shards.size(); ++i) plan_splits(shards[i], parts[i], scale, steps);
  return steps;
}

std::vector<SlotRange> planned_slots(const std::vector<SizedShard>& shards, const std::vector<ReshardStep>& steps) {
  std::set<Slot> ends;
  for (const SizedShard& shard : shards) ends.insert(shard.slots.end);
  for (const ReshardStep& step : steps) {
    if (step.merges) {
      ends.erase(step.border);
    } else {
      ends.insert(step.border);
    }
  }
  std::vector<SlotRange> ranges;
  for (const Slot end : ends) ranges.push_back({ranges.empty() ? Slot{0} : ranges.back().end, end});
  return ranges;
}

}  // namespace capstan::tools
