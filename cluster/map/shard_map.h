// The division of the hash slots into shards.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/ids.h"
#include "base/slot.h"

namespace capstan {

// Which shard owns a slot: shard i has the i-th of `shards` contiguous ranges of equal size (within one slot).
class ShardMap {
 public:
  explicit ShardMap(uint32_t shards) : shards_(shards) {}
  uint32_t shards() const { return shards_; }
  ShardId shard_of(Slot slot) const { return static_cast<ShardId>(uint64_t{slot} * shards_ / kSlots); }
  ShardId shard_of(std::string_view key) const { return shards_ == 1 ? 0 : shard_of(slot_of(key)); }
  Slot first_slot(ShardId shard) const { return static_cast<Slot>((uint64_t{shard} * kSlots + shards_ - 1) / shards_); }

 private:
  uint32_t shards_;
};

}  // namespace capstan
