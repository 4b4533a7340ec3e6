#include "lmdb-store/collections/inline_batch.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "base/check.h"
#include "base/hash.h"

namespace capstan::lmdb_store {

InlineBatch::InlineBatch(CollectionForm& form, size_t puts)
    : form_(form), bytes_(form.elements), slots_(std::bit_ceil(2 * (form.count + puts) + 1)) {
  entries_.reserve(form.count + puts);
  for (size_t at = 0; at < bytes_.size(); at += element_bytes(bytes_.data() + at))
    add_entry(element_id(bytes_.data() + at), at);
}

void InlineBatch::add_entry(std::string_view id, size_t offset) {
  CHECK(entries_.size() + 1 < slots_.size(), "a batch has more puts than it was made for");
  const auto hash = static_cast<uint32_t>(hash64(id));
  const size_t mask = slots_.size() - 1;
  size_t slot = hash & mask;
  while (slots_[slot] != 0) slot = (slot + 1) & mask;
  entries_.push_back({offset, hash});
  slots_[slot] = static_cast<uint32_t>(entries_.size());
  ++count_;
}

bool InlineBatch::find(std::string_view id, ElementView& out) {
  const auto hash = static_cast<uint32_t>(hash64(id));
  const size_t mask = slots_.size() - 1;
  for (size_t slot = hash & mask; slots_[slot] != 0; slot = (slot + 1) & mask) {
    const Entry& entry = entries_[slots_[slot] - 1];
    if (entry.hash != hash || entry.erased || element_id(bytes_of(entry)) != id) continue;
    read_element(bytes_of(entry), 0, form_.base, out);
    found_ = slots_[slot] - 1;
    return true;
  }
  return false;
}

void InlineBatch::put(const ElementView& element, const ElementView* old) {
  if (count_ == 0) form_.base = element.general ? ElementBase() : ElementBase{element.dot, element.hlc};
  const size_t offset = bytes_.size();
  const size_t size = element_bytes(element, form_.base);
  bytes_.resize(offset + size);
  write_element(bytes_.data() + offset, size, element, form_.base);
  if (old != nullptr) {
    entries_[found_].offset = offset;
  } else {
    add_entry(element.place.id, offset);
  }
  if (is_sorted(form_.kind, element.place.id)) is_in_order_ = false;
  is_packed_ = false;
}

void InlineBatch::erase(const ElementView& /*old*/) {
  entries_[found_].erased = true;
  --count_;
  is_packed_ = false;
}

// The elements that have no order come last, and compare equal.
Place InlineBatch::order_of(const Entry& entry) const {
  const std::string_view id = element_id(bytes_of(entry));
  if (!is_sorted(form_.kind, id)) return {UINT64_MAX, {}};
  if (!form_.ordered_by_score()) return place_by_id(form_.kind, id);
  return place_by_score(score_in(read_element(bytes_of(entry), 0, form_.base)), id);
}

void InlineBatch::pack() {
  if (std::exchange(is_packed_, true)) return;
  packed_.clear();
  packed_.reserve(bytes_.size());
  std::vector<std::pair<Place, const Entry*>> order;
  if (!is_in_order_) order.reserve(count_);
  for (const Entry& entry : entries_) {
    if (entry.erased) continue;
    if (is_in_order_) {
      append_packed(entry);
    } else {
      order.emplace_back(order_of(entry), &entry);
    }
  }
  if (!std::ranges::is_sorted(order)) std::ranges::sort(order);
  for (const auto& [place, entry] : order) append_packed(*entry);
  form_.elements = packed_;
}

InlineElements InlineBatch::packed() {
  pack();
  return InlineElements(form_);
}

}  // namespace capstan::lmdb_store
