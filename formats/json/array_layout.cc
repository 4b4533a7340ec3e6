#include "formats/json/array_layout.h"

#include "base/bytes.h"
#include "formats/json/elements.h"
#include "quorum/model/position.h"

namespace capstan::json {

ArrayLayout::ArrayLayout(ElementBuffer& elements, const std::string& address, uint32_t fingerprint, TextRange in_text)
    : elements_(elements),
      added_prefix_(added_prefix(address)),
      removed_prefix_(removed_prefix(address, fingerprint)),
      in_text_(in_text),
      removed_(count_removals(in_text.end)),
      added_(elements.count(added_prefix_, tagged(address, kItemTag))) {}

std::string ArrayLayout::added_prefix(const std::string& address) { return tagged(address, kAddedItemTag); }

std::string ArrayLayout::removed_prefix(const std::string& address, uint32_t fingerprint) {
  std::string prefix = tagged(address, kRemovedItemTag);
  Encoder(prefix).u32(fingerprint);
  return prefix;
}

size_t ArrayLayout::count_removals(uint32_t end) {
  return elements_.count(removed_prefix_ + slot_at(in_text_.first), removed_prefix_ + slot_at(end));
}

size_t ArrayLayout::remaining_before(uint32_t index_in_text) {
  if (index_in_text >= in_text_.end) return text_items();
  return index_in_text - in_text_.first - (removed_ == 0 ? 0 : count_removals(index_in_text));
}

size_t ArrayLayout::added_before(uint32_t index_in_text) {
  if (index_in_text >= in_text_.end || added_ == 0) return added_;
  return elements_.count(added_prefix_, added_prefix_ + slot_at(index_in_text + 1));
}

ArrayLayout::Boundary ArrayLayout::before(size_t index) {
  const size_t inserted = in_text_.size() == 0 ? 0 : added_before(in_text_.end - 1);
  const auto inserted_before = [&](uint32_t in_text) { return inserted == 0 ? 0 : added_before(in_text); };
  const auto nth_in_text = [&](size_t n) {
    return in_text_.first + static_cast<uint32_t>(std::min<size_t>(n, in_text_.size()));
  };
  // Finds the first item of the text up to which the array has more than `index` items.
  uint32_t low = index >= text_items() + inserted ? in_text_.end : nth_in_text(index - std::min(index, inserted));
  uint32_t high = nth_in_text(index + removed_);
  while (low < high) {
    const uint32_t middle = low + (high - low) / 2;
    if (remaining_before(middle + 1) + inserted_before(middle) > index) {
      high = middle;
    } else {
      low = middle + 1;
    }
  }
  const size_t remaining = remaining_before(low);
  return {low, remaining, index - remaining, low < in_text_.end && index - remaining == inserted_before(low)};
}

ArrayLayout::Item ArrayLayout::at(size_t index) {
  const Boundary place = before(index);
  if (place.is_before_text_item) return {place.index_in_text};
  return {.added = &elements_.at(added_prefix_, place.added_items)};
}

std::vector<std::string> ArrayLayout::new_ids(size_t index, size_t count, LogId log) {
  const Item next = index < size() ? at(index) : Item{kLastGap};
  const size_t gap_bytes = added_prefix_.size() + kSlotIndexBytes;
  const std::string gap = next.added != nullptr ? std::string(next.added->id.substr(0, gap_bytes))
                                                : added_prefix_ + slot_at(next.index_in_text);
  const std::string_view high = next.added != nullptr ? next.added->id.substr(gap.size()) : "";
  const size_t before =
      next.added != nullptr ? elements_.count(added_prefix_, next.added->id) : added_before(next.index_in_text);
  const std::string_view previous = before > 0 ? elements_.at(added_prefix_, before - 1).id : "";
  std::string position(previous.starts_with(gap) ? previous.substr(gap.size()) : "");
  std::vector<std::string> ids;
  while (ids.size() < count) {
    position = position_of(log, position_within(position, high, count - ids.size()));
    ids.push_back(gap + position);
  }
  return ids;
}

}  // namespace capstan::json
