// Names keys that belong to one shard. It goes by the slots in the cluster map and not by the Router, so that the
// simulator can check the Router against it.
#pragma once

#include <array>
#include <string>
#include <string_view>

#include "cluster/map/cluster_map.h"
#include "server/testing/command_model_testing.h"

namespace capstan {

class ShardKeys {
 public:
  explicit ShardKeys(SlotRange slots);

  bool owns(std::string_view key) const;
  // The shard's key for a name. A third of the names fall into its first slot, and a third into its last.
  // A shard that owns all slots keeps the names as they are.
  std::string key(std::string_view name) const;
  // Replaces the names in a command by the shard's keys.
  CommandWords localize(const CommandWords& words) const;

 private:
  Slot first_slot_;
  Slot last_slot_;
  std::array<std::string, 2> boundary_tags_;  // empty if the shard owns all slots
};

}  // namespace capstan
