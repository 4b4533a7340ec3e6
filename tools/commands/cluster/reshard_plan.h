// Chooses the splits or merges that lead to a number of shards of about equal size or load. No I/O.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "cluster/map/slot_table.h"

namespace capstan::tools {

// How often the keys of each slot are used.
class SlotLoad {
 public:
  // Precondition: `by_slot` has kSlots elements.
  explicit SlotLoad(const std::vector<uint64_t>& by_slot = std::vector<uint64_t>(kSlots));

  uint64_t total() const { return below_.back(); }
  uint64_t of(SlotRange slots) const { return below_[slots.end] - below_[slots.first]; }
  uint64_t of(Slot slot) const { return below_[slot + 1] - below_[slot]; }
  // Precondition: the range is not empty.
  Slot busiest(SlotRange slots) const;

 private:
  std::vector<uint64_t> below_;  // for each slot, the load of all lower ones
};

// Such as "12%", or "<1%".
std::string share_text(uint64_t part, uint64_t whole);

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
  Slot border = 0;   // the first slot of the upper one of the two shards
  bool merges = false;
  bool halves = false;  // a split that leaves it to the server to find the slot
  std::string reason;
};

// Balances `load`, and the bytes where the load does not decide. With a load of zero, only the bytes count.
// Preconditions: `shards` is in slot order, and 1 <= wanted <= kSlots.
std::vector<ReshardStep> plan_resharding(const std::vector<SizedShard>& shards, size_t wanted, const SlotLoad& load);
// The slots of each shard after the steps, in slot order.
std::vector<SlotRange> planned_slots(const std::vector<SizedShard>& shards, const std::vector<ReshardStep>& steps);

}  // namespace capstan::tools
