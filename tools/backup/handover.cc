#include "tools/backup/handover.h"

#include <algorithm>
#include <stdexcept>

namespace capstan::backup {

std::optional<Handover> Handover::of(const Transaction& transaction) {
  Decoder changes(transaction.changes);
  Change first;
  std::optional<TransferMark> mark = first.decode(changes) ? TransferMark::decode(first) : std::nullopt;
  if (!mark || (mark->step == Step::kAcquisition && !mark->merges)) return std::nullopt;
  return Handover{std::move(*mark), transaction.time_ms};
}

std::vector<Handover> Handover::in(const Frame& frame, const Clock& known) {
  std::vector<Handover> found;
  Decoder transactions(frame.transactions);
  for (Transaction each; each.decode(transactions);) {
    if (std::optional<Handover> handover = of(each); handover && !known.covers(each.dot))
      found.push_back(std::move(*handover));
  }
  return found;
}

// The records before the start have the times of another node's clock.
FeedCursor Handover::target_cursor() const {
  constexpr int64_t kClockMarginMs = 60'000;
  return {target_start, std::nullopt, time_ms + kClockMarginMs};
}

bool Handover::applies_to(const SlotTable& table) const {
  const SlotRange own = table.slots_of(source);
  if (merges) return own == slots && table.contains(target);
  return own.first < slots.first && own.end == slots.end && !table.contains(target);
}

SlotTable Handover::apply(const SlotTable& table) const {
  std::vector<SlotTable::Range> ranges;
  if (!merges) ranges.push_back({target, slots});
  for (auto [shard, own] : table.ranges()) {
    if (shard == source) own.end = slots.first;
    if (shard == target) own = {std::min(own.first, slots.first), std::max(own.end, slots.end)};
    if (own.first < own.end) ranges.push_back({shard, own});
  }
  const Result<SlotTable> next = SlotTable::from_ranges(table.epoch() + 1, std::move(ranges));
  if (!next || !applies_to(table))
    throw std::runtime_error("the change feed has a split or merge that does not fit the shards before it");
  return *next;
}

}  // namespace capstan::backup
