#include "tools/import/memory_estimate.h"

#include <algorithm>

#include "lmdb-store/rows/row.h"

namespace capstan::tools {

void MemoryEstimate::add_element(size_t bytes, size_t longest_part) {
  value_bytes_ += bytes;
  ++elements_;
  longest_part_ = std::max<uint64_t>(longest_part_, longest_part);
}

void MemoryEstimate::add_deadline(size_t field_bytes) {
  constexpr uint64_t kDeadlineBytes = 16;
  constexpr uint64_t kEntryBytes = 32;
  constexpr uint64_t kOrderBytes = 256;
  value_bytes_ += kDeadlineBytes;
  deadline_bytes_ += (deadline_bytes_ == 0 ? kOrderBytes : 0) + kEntryBytes + field_bytes;
}

// Short strings and small collections lie in the key's row, whose size the allocator rounds up.
uint64_t MemoryEstimate::size_of(const rdb::Key& key) const {
  constexpr uint64_t kIndexBytes = 40;
  constexpr uint64_t kStringRowBytes = 56;
  constexpr uint64_t kCollectionRowBytes = 104;
  constexpr uint64_t kTreeBytes = 672;
  constexpr uint64_t kElementBytes = 24;
  constexpr uint64_t kInlineElementBytes = 16;
  constexpr uint64_t kMaxInlineStringBytes = 64 << 10;
  constexpr uint64_t kMaxInlineElements = 128;
  constexpr uint64_t kMaxInlineElementBytes = 64;
  const auto row = [&](uint64_t bytes) {
    return kIndexBytes + lmdb_store::TableRow::size_class(key.name.size() + bytes);
  };
  if (key.type == rdb::Type::kString)
    return value_bytes_ > kMaxInlineStringBytes ? row(2 * kStringRowBytes) + value_bytes_
                                                : row(kStringRowBytes + value_bytes_);
  const rdb::Shape shape = rdb::shape_of(key.type);
  const uint64_t bytes = value_bytes_ + elements_ * kElementBytes + deadline_bytes_;
  const uint64_t in_row = row(kCollectionRowBytes + value_bytes_ + elements_ * kInlineElementBytes);
  const uint64_t in_tree = row(kCollectionRowBytes) + kTreeBytes + (shape == rdb::Shape::kSortedSet ? 2 : 1) * bytes;
  if (elements_ > kMaxInlineElements) return in_tree;
  if (longest_part_ <= kMaxInlineElementBytes) return in_row;
  return shape == rdb::Shape::kStream ? std::max(in_row, in_tree) : in_tree;  // a stream's parts are overestimated
}

void MemoryEstimate::end_key(const rdb::Key& key) {
  slots_.resize(kSlots);
  SlotBytes& slot = slots_[slot_of(key.name)];
  (key.expire_at_ms ? slot.expiring : slot.lasting) += size_of(key);
  discard_key();
}

MemoryEstimate::Need MemoryEstimate::need(ShardId shard, const SlotTable& table) const {
  Need total;
  const SlotRange range = table.slots_of(shard);
  for (size_t i = range.first; i < range.end && i < slots_.size(); ++i) {
    total.all_bytes += slots_[i].lasting + slots_[i].expiring;
    total.pinned_bytes += slots_[i].lasting;
  }
  return total;
}

}  // namespace capstan::tools
