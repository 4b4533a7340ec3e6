#include "cluster/map/slot_table.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/check.h"

namespace capstan {

SlotTable SlotTable::even(uint32_t shards) {
  CHECK(shards >= 1 && shards <= kSlots);
  const auto first_slot = [shards](ShardId shard) { return static_cast<Slot>((shard * kSlots + shards - 1) / shards); };
  std::vector<Range> ranges(shards);
  for (ShardId shard = 0; shard < shards; ++shard) ranges[shard] = {shard, {first_slot(shard), first_slot(shard + 1)}};
  return from_ranges(kFirstEpoch, std::move(ranges)).value();
}

Result<SlotTable> SlotTable::from_ranges(Epoch epoch, std::vector<Range> ranges, std::vector<ShardId> spare) {
  const auto invalid = [](const std::string& why) { return Error{ErrorCode::kInvalid, "invalid slot table: " + why}; };
  std::sort(ranges.begin(), ranges.end(), [](const Range& a, const Range& b) { return a.slots.first < b.slots.first; });
  auto data = std::make_shared<Data>();
  Slot covered = 0;
  for (const auto& [shard, slots] : ranges) {
    if (slots.first >= slots.end || slots.end > kSlots || shard >= kIdLimit)
      return invalid("the id or the range of shard " + std::to_string(shard) + " is out of bounds");
    if (slots.first < covered) return invalid("slot " + std::to_string(slots.first) + " has two shards");
    if (slots.first > covered) break;
    if (data->by_id.size() <= shard) data->by_id.resize(shard + 1, SlotRange{0, 0});
    if (data->by_id[shard].size() > 0) return invalid("shard " + std::to_string(shard) + " has two ranges");
    data->by_id[shard] = slots;
    data->ids.push_back(shard);
    std::fill_n(data->by_slot.begin() + slots.first, slots.size(), static_cast<uint16_t>(shard));
    covered = slots.end;
  }
  if (covered < kSlots) return invalid("slot " + std::to_string(covered) + " has no shard");
  if (data->by_id[0].size() == 0) return invalid("shard 0 is missing");
  std::sort(data->ids.begin(), data->ids.end());
  data->open_ids = std::move(spare);
  data->open_ids.insert(data->open_ids.end(), data->ids.begin(), data->ids.end());
  std::sort(data->open_ids.begin(), data->open_ids.end());
  data->ranges = std::move(ranges);
  data->epoch = epoch;
  return SlotTable(std::move(data));
}

bool SlotTable::is_open(int64_t shard) const {
  return contains(shard) || std::binary_search(data_->open_ids.begin(), data_->open_ids.end(), shard, std::less<>());
}

std::optional<ShardId> SlotTable::shard_after(ShardId shard) const {
  const Slot next = slots_of(shard).end;
  if (next == kSlots) return std::nullopt;
  return shard_of(next);
}

}  // namespace capstan
