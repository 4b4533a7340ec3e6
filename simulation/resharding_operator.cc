#include "simulation/resharding_operator.h"

#include <algorithm>
#include <utility>

namespace capstan {

bool ReshardingOperator::is_wanted(const SimulatedNode& node) const {
  return goal_.first_node <= node.index + 1 && node.index + 1 <= goal_.last_node;
}

bool ReshardingOperator::done() const {
  const cluster::ClusterMap& map = *cluster_.map();
  const auto fits = [&](const SimulatedNode& node) {
    return is_wanted(node) == (map.find(node.name) != nullptr) && is_wanted(node) == (node.map != nullptr);
  };
  const auto owns_slots = [](const auto& each) { return each.second.slots.size() != 0; };
  return !map.layout.transfer && std::ranges::count_if(map.layout.shards, owns_slots) == goal_.shards &&
         !map.has_work() && std::ranges::all_of(cluster_.nodes(), fits);
}

// Every edit looks at the map that it changes, so a lost reply does no harm.
void ReshardingOperator::step() {
  cluster_.follow_membership();
  const cluster::MapSnapshot map = cluster_.map();
  if (map->layout.transfer) consider_cancelling(*map->layout.transfer);
  if (!random_.chance(0.02)) return;
  const SimulatedNode& node = cluster_.any_node(random_);
  if (!node.process) return;
  if (random_.chance(map->has_work() || map->layout.transfer ? 0.15 : 0.5))
    return ask(node, std::bind_front(&ReshardingOperator::change_members, this));
  if (map->layout.transfer) return;
  ask(node, [this, &node](cluster::ClusterMap& next, const cluster::IsUp&) {
    cluster::ShardLayout layout = next.layout;
    const Result<> changed = change_shards(layout);
    return changed ? node.process->map_agent().set_layout(next, layout) : changed;
  });
}

void ReshardingOperator::ask(const SimulatedNode& node, const MapAgent::Edit& edit) {
  cluster_.interrupt(node).map_agent().change(edit, 100, [](const Result<>&) {});
}

void ReshardingOperator::consider_cancelling(const cluster::SlotTransfer& transfer) {
  using enum cluster::TransferPhase;
  constexpr cluster::TransferPhase kPhases[] = {kPlanning, kCopying, kCopying, kDraining, kSettling};
  if (std::exchange(known_transfer_, transfer.id) != transfer.id) {
    cancels_in_.reset();
    if (random_.chance(cancel_share_)) cancels_in_ = kPhases[random_.below(std::size(kPhases))];
  }
  if (!cancels_in_ || transfer.phase < *cancels_in_ || (transfer.phase == kCopying && random_.chance(0.95))) return;
  const SimulatedNode* const node = cluster_.any_leader(0);
  if (node == nullptr) return;
  cancels_in_.reset();
  ask(*node, [node](cluster::ClusterMap& next, const cluster::IsUp&) {
    cluster::ShardLayout layout = next.layout;
    const Result<> cancelled = layout.cancel_transfer();
    return cancelled ? node->process->map_agent().set_layout(next, layout) : cancelled;
  });
}

Result<> ReshardingOperator::change_members(cluster::ClusterMap& map, const cluster::IsUp& is_up) {
  for (const SimulatedNode& node : cluster_.nodes()) {
    if (is_wanted(node) && map.find(node.name) == nullptr) return add_node(map, node.address());
  }
  for (const SimulatedNode& node : cluster_.nodes()) {
    const cluster::MapNode* const member = map.find(node.name);
    if (!is_wanted(node) && member != nullptr && !member->leaving) return drain_node(map, node.name, is_up);
  }
  return Error{ErrorCode::kInvalid, "the members are the wanted ones"};
}

// The workloads have many keys on both sides of every multiple of 2048.
Result<> ReshardingOperator::change_shards(cluster::ShardLayout& layout) {
  constexpr Slot kGrid = 2048;
  const std::vector<SlotTable::Range> ranges = layout.slot_table()->ranges();
  if (ranges.size() == goal_.shards) return Error{ErrorCode::kInvalid, "the shards are the wanted ones"};
  if (ranges.size() > goal_.shards) {
    const size_t lower = random_.below(ranges.size() - 1);
    const size_t kept = random_.below(2);
    return layout.begin_merge(ranges[lower + kept].shard, ranges[lower + 1 - kept].shard);
  }
  const auto [shard, slots] = ranges[random_.below(ranges.size())];
  if (slots.size() < 64) return Error{ErrorCode::kInvalid, "the shard has few slots"};
  if (random_.chance(0.4)) return layout.begin_split(shard, std::nullopt);
  const auto at = static_cast<Slot>(random_.between(slots.first + 1, slots.last()));
  const bool on_grid = at - at % kGrid > slots.first && random_.chance(0.7);
  return layout.begin_split(shard, on_grid ? at - at % kGrid : at);
}

}  // namespace capstan
