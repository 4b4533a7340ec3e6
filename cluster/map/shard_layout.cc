#include "cluster/map/shard_layout.h"

#include <algorithm>
#include <string>

#include "base/check.h"
#include "cluster/map/ring.h"

namespace capstan::cluster {
namespace {

Error layout_refusal(std::string reason) { return {ErrorCode::kInvalid, std::move(reason)}; }

Result<> check_can_begin(const ShardLayout& layout, std::initializer_list<ShardId> shards) {
  for (const ShardId id : shards) {
    if (!layout.shards.contains(id) || layout.shards.at(id).slots.size() == 0)
      return layout_refusal("there is no such shard");
  }
  if (layout.transfer) return layout_refusal("another split or merge is running; see CAPSTAN MOVES");
  return {};
}

void encode_slots(SlotRange slots, Encoder& out) {
  out.u16(slots.first);
  out.u16(slots.end);
}

SlotRange decode_slots(Decoder& in) {
  const SlotRange slots{in.u16(), in.u16()};
  if (slots.first > slots.end || slots.end > kSlots) in.fail();
  return slots;
}

// Whether the transfer's shards exist, and its slots lie where its phase says.
bool has_consistent_transfer(const ShardLayout& layout) {
  const SlotTransfer& transfer = *layout.transfer;
  const auto source = layout.shards.find(transfer.source);
  const auto target = layout.shards.find(transfer.target);
  if (source == layout.shards.end() || transfer.source == transfer.target ||
      transfer.phase > TransferPhase::kCancelling)
    return false;
  const SlotRange own = source->second.slots;
  const bool is_upper_part = own.first < transfer.slots.first && transfer.slots.end == own.end;
  if (transfer.phase == TransferPhase::kPlanning) {
    return !transfer.merges && transfer.target == layout.next_id && transfer.target < SlotTable::kIdLimit &&
           own.size() > 1 && (transfer.slots.size() == 0 || is_upper_part);
  }
  if (target == layout.shards.end() || transfer.slots.size() == 0) return false;
  const SlotRange other = target->second.slots;
  if (transfer.phase == TransferPhase::kAcquired || transfer.phase == TransferPhase::kErasing)
    return other.contains(transfer.slots.first) && other.contains(transfer.slots.last());
  if (!transfer.merges) return is_upper_part && other.size() == 0;
  return transfer.source != 0 && own == transfer.slots && other.size() != 0 &&
         (other.end == own.first || own.end == other.first);
}

}  // namespace

void TransferReport::merge(const TransferReport& other) {
  if (phase_revision != other.phase_revision) phase_revision = 0;
  shards += other.shards;
  source_keys += other.source_keys;
  target_keys += other.target_keys;
}

void TransferReport::encode(Encoder& out) const {
  out.varint(phase_revision);
  out.u8(shards);
  out.varint(source_keys);
  out.varint(target_keys);
}

TransferReport TransferReport::decode(Decoder& in) { return {in.varint(), in.u8(), in.varint(), in.varint()}; }

ShardLayout ShardLayout::even(uint32_t shards) {
  ShardLayout layout{.initial_shards = shards, .next_id = shards};
  const SlotTable table = SlotTable::even(shards);
  for (const auto& [id, slots] : table.ranges()) layout.shards[id] = {slots};
  return layout;
}

bool ShardLayout::is_retired(ShardId id) const {
  return shards.contains(id) && shards.at(id).slots.size() == 0 && !(transfer && transfer->involves(id));
}

uint64_t ShardLayout::ring_place(ShardId id) const {
  return id < initial_shards ? place_on_ring(id, initial_shards) : place_on_ring(shards.at(id).ring_slot, kSlots);
}

Result<SlotTable> ShardLayout::slot_table() const {
  std::vector<SlotTable::Range> ranges;
  std::vector<ShardId> spare;
  for (const auto& [id, entry] : shards) {
    if (entry.slots.size() == 0) {
      spare.push_back(id);
    } else {
      ranges.push_back({id, entry.slots});
    }
  }
  return SlotTable::from_ranges(table_epoch, std::move(ranges), std::move(spare));
}

// ---- an operator's changes

// The target's id is used up only when the planning ends. Until then was_deleted() must not hold for it, or a node that
// starts would release all its future journal entries.
Result<> ShardLayout::begin_split(ShardId shard, std::optional<Slot> at) {
  if (Result<> possible = check_can_begin(*this, {shard}); !possible) return possible;
  const SlotRange own = shards.at(shard).slots;
  if (own.size() == 1) return layout_refusal("the shard has only one slot");
  if (at && (*at <= own.first || *at >= own.end)) {
    return layout_refusal("the slot must be from " + std::to_string(own.first + 1) + " to " +
                          std::to_string(own.last()));
  }
  if (next_id == SlotTable::kIdLimit) return layout_refusal("all shard ids are used up");
  ++revision;
  transfer = {.id = revision, .source = shard, .target = next_id, .phase_revision = revision};
  if (at) transfer->slots = {*at, own.end};
  return {};
}

Result<> ShardLayout::begin_merge(ShardId first, ShardId second) {
  if (Result<> possible = check_can_begin(*this, {first, second}); !possible) return possible;
  if (second == 0) std::swap(first, second);
  const SlotRange kept = shards.at(first).slots;
  const SlotRange moved = shards.at(second).slots;
  if (kept.end != moved.first && moved.end != kept.first)
    return layout_refusal("only shards with neighbouring slots can be merged");
  transfer = {.id = revision + 1, .source = second, .target = first, .merges = true, .slots = moved};
  enter(TransferPhase::kCopying);
  return {};
}

// In kSettling only the source's log can tell whether it is too late.
Result<> ShardLayout::cancel_transfer() {
  if (!transfer) return layout_refusal("no split or merge is running");
  if (transfer->phase == TransferPhase::kSettling)
    return layout_refusal("the slots are being handed over; try again if CAPSTAN MOVES shows copying");
  if (transfer->phase == TransferPhase::kAcquired || transfer->phase == TransferPhase::kErasing)
    return layout_refusal("the slots have already moved");
  transfer->phase == TransferPhase::kPlanning ? end_transfer() : enter(TransferPhase::kCancelling);
  return {};
}

// ---- the steps of a transfer

void ShardLayout::begin_copying(Slot at) {
  CHECK(transfer->phase == TransferPhase::kPlanning, "moving slots: a split creates one shard");
  transfer->slots = {at, shards.at(transfer->source).slots.end};
  shards[next_id++] = {.ring_slot = at};
  enter(TransferPhase::kCopying);
}

void ShardLayout::enter(TransferPhase phase) {
  const bool has_moved = transfer->phase == TransferPhase::kAcquired || transfer->phase == TransferPhase::kErasing;
  CHECK(has_moved == (phase == TransferPhase::kErasing),
        "moving slots rule 4: erasing, and nothing else, follows the acquisition");
  transfer->phase = phase;
  transfer->phase_revision = ++revision;
  if (phase == TransferPhase::kDraining) ++transfer->attempt;
  if (phase != TransferPhase::kAcquired) return;
  const SlotRange moved = transfer->slots;
  SlotRange& source = shards.at(transfer->source).slots;
  Entry& target = shards.at(transfer->target);
  source = transfer->merges ? SlotRange{0, 0} : SlotRange{source.first, moved.first};
  target.slots = transfer->merges
                     ? SlotRange{std::min(target.slots.first, moved.first), std::max(target.slots.end, moved.end)}
                     : moved;
  target.acquired = transfer->id;
  table_epoch = revision;
}

void ShardLayout::end_transfer() {
  CHECK(!transfer->closes_slots(), "moving slots rule 4: the map alone cannot end a handover");
  if (transfer->phase == TransferPhase::kPlanning) ++next_id;
  if (transfer->phase == TransferPhase::kCancelling && !transfer->merges) shards.erase(transfer->target);
  transfer.reset();
  ++revision;
}

void ShardLayout::remove_retired(ShardId id) {
  CHECK(is_retired(id), "moving slots: only a shard without slots is deleted");
  shards.erase(id);
  ++revision;
}

// ---- the stored form

void ShardLayout::encode(Encoder& out) const {
  for (const uint64_t number : {uint64_t{initial_shards}, revision, table_epoch, uint64_t{next_id}, shards.size()})
    out.varint(number);
  for (const auto& [id, entry] : shards) {
    out.u16(static_cast<uint16_t>(id));
    encode_slots(entry.slots, out);
    out.u16(entry.ring_slot);
    out.varint(entry.acquired);
  }
  out.u8(transfer.has_value());
  if (!transfer) return;
  out.varint(transfer->id);
  out.u16(static_cast<uint16_t>(transfer->source));
  out.u16(static_cast<uint16_t>(transfer->target));
  out.u8(transfer->merges);
  encode_slots(transfer->slots, out);
  out.u8(static_cast<uint8_t>(transfer->phase));
  out.varint(transfer->phase_revision);
  out.varint(transfer->attempt);
}

ShardLayout ShardLayout::decode(Decoder& in) {
  ShardLayout layout{
      static_cast<uint32_t>(in.varint()), in.varint(), in.varint(), static_cast<ShardId>(in.varint()), {}};
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const ShardId id = in.u16();
    const Entry entry{decode_slots(in), in.u16(), in.varint()};
    if (id >= layout.next_id || entry.ring_slot >= kSlots || !layout.shards.emplace(id, entry).second) in.fail();
  }
  if (in.u8() != 0) {
    layout.transfer = {in.varint(),  in.u16(),         in.u16(),
                       in.u8() != 0, decode_slots(in), static_cast<TransferPhase>(in.u8()),
                       in.varint(),  in.varint()};
  }
  const bool has_valid_counts = layout.initial_shards >= 1 && layout.initial_shards <= kSlots &&
                                layout.next_id >= layout.initial_shards && layout.next_id <= SlotTable::kIdLimit;
  if (!has_valid_counts || layout.is_initial() || !layout.slot_table() ||
      (layout.transfer && !has_consistent_transfer(layout)))
    in.fail();
  return layout;
}

}  // namespace capstan::cluster
