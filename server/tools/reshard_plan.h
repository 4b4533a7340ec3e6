// Chooses the splits or merges that lead to a number of shards of about equal size. No I/O.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "cluster/map/slot_table.h"

namespace capstan::tools {

struct SizedShard {
  std::optional<ShardId> id;  // nullopt: an earlier step creates it
  SlotRange slots;
  uint64_t bytes = 0;
  bool is_divisible = true;  // false: nearly all its bytes are in one slot
};

// The slots and bytes are estimates, unless the step is a first merge.
struct ReshardStep {
  SizedShard source;
  SizedShard moved;  // with the target's id
  bool merges = false;
  bool halves = false;  // a split that leaves it to the server to find the slot
};

// Preconditions: `shards` is in slot order, and 1 <= wanted <= kSlots.
std::vector<ReshardStep> plan_resharding(const std::vector<SizedShard>& shards, size_t wanted);

}  // namespace capstan::tools
