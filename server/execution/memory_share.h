// The point at which clients take turns for a part of the node's memory.
#pragma once

#include <algorithm>
#include <cstdint>

namespace capstan {

struct MemoryShare {
  uint64_t bytes = uint64_t{1} << 40;

  // What one client's use counts as. A single client never fills the share.
  uint64_t counted(uint64_t used) const { return std::min(used, bytes / 4 * 3); }
  // The limit rises with the time since the last turn, so waiting clients neither starve nor deadlock.
  bool admits(uint64_t used, int64_t waited_ms) const {
    constexpr uint64_t kDoublingMs = 250;
    return used < bytes || static_cast<int64_t>((used - bytes) * kDoublingMs / bytes) < waited_ms;
  }
};

}  // namespace capstan
