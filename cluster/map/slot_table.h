// Which shard owns which hash slots. Every shard has one contiguous range. The ranges may differ in size, and shard
// ids need be neither consecutive nor in slot order. A *spare* shard is open but owns no slots (shard_layout.h).
//
// An immutable value. Copies share their data, so they are cheap and any thread may hold one.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "base/ids.h"
#include "base/result.h"
#include "base/slot.h"

namespace capstan {

// `end` is not part of the range. The default is all slots.
struct SlotRange {
  Slot first = 0;
  Slot end = kSlots;

  Slot last() const { return static_cast<Slot>(end - 1); }
  uint32_t size() const { return end - first; }
  bool contains(Slot slot) const { return first <= slot && slot < end; }
  bool operator==(const SlotRange&) const = default;
};

class SlotTable {
 public:
  // Rises whenever slots change their owner.
  using Epoch = uint64_t;
  static constexpr Epoch kFirstEpoch = 1;
  // Shard ids are below this.
  static constexpr ShardId kIdLimit = 1U << 16;

  struct Range {
    ShardId shard = 0;
    SlotRange slots;
    bool operator==(const Range&) const = default;
  };

  // Shard 0 owns all slots.
  SlotTable() : SlotTable(even(1)) {}
  // For settings and formats that give only a number: shard i owns the i-th of that many equal ranges.
  // Precondition: 1 <= shards <= kSlots.
  static SlotTable even(uint32_t shards);
  // The ranges may come in any order. Fails unless they cover each slot once and name each shard once. Shard 0 must be
  // among them, because it stores the cluster map and runs the commands that have no keys.
  static Result<SlotTable> from_ranges(Epoch epoch, std::vector<Range> ranges, std::vector<ShardId> spare = {});

  Epoch epoch() const { return data_->epoch; }
  // The number of shards that own slots.
  uint32_t size() const { return size_; }
  // Ascending.
  const std::vector<ShardId>& ids() const { return data_->ids; }
  // The same with the spare shards.
  const std::vector<ShardId>& open_ids() const { return data_->open_ids; }
  // In slot order.
  const std::vector<Range>& ranges() const { return data_->ranges; }
  // Both take any number, such as one from a client. A spare shard is open, but not contained.
  bool is_open(int64_t shard) const;
  bool contains(int64_t shard) const {
    return shard >= 0 && shard < std::ssize(data_->by_id) && data_->by_id[static_cast<size_t>(shard)].size() > 0;
  }

  ShardId shard_of(Slot slot) const { return data_->by_slot[slot]; }
  // Empty unless contains(shard).
  SlotRange slots_of(ShardId shard) const { return contains(shard) ? data_->by_id[shard] : SlotRange{0, 0}; }
  // The owner of the slots right after the shard's; nullopt if it has the last slot. Precondition: contains(shard).
  std::optional<ShardId> shard_after(ShardId shard) const;

 private:
  struct Data {
    std::array<uint16_t, kSlots> by_slot = {};
    std::vector<SlotRange> by_id;  // an empty range for an id that is not in use
    std::vector<ShardId> ids;
    std::vector<ShardId> open_ids;
    std::vector<Range> ranges;
    Epoch epoch = kFirstEpoch;
  };

  explicit SlotTable(std::shared_ptr<const Data> data)
      : data_(std::move(data)), size_(static_cast<uint32_t>(data_->ids.size())) {}

  std::shared_ptr<const Data> data_;
  uint32_t size_;  // outside data_, because every command reads it
};

}  // namespace capstan
