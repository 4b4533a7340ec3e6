#include "lmdb-store/collections/inline_elements.h"

#include <algorithm>

namespace capstan::lmdb_store {

bool InlineElements::valid(const CollectionForm& form) {
  std::string_view left = form.elements;
  uint64_t count = 0;
  for (; !left.empty(); ++count) {
    const size_t size = checked_element(left, form.base);
    if (size == 0) return false;
    left.remove_prefix(size);
  }
  return count == form.count;
}

bool InlineElements::find(std::string_view id, ElementView& out) {
  const std::string_view all = form_.elements;
  for (size_t at = 0; at < all.size(); at += element_bytes(all.data() + at)) {
    // Ids of one size mostly differ in their last byte, which saves the call that compares them.
    const std::string_view other = element_id(all.data() + at);
    if (other.size() != id.size() || (!id.empty() && other.back() != id.back()) || other != id) continue;
    read_element(all.data() + at, 0, form_.base, out);
    found_ = at;
    return true;
  }
  return false;
}

void InlineElements::visit(absl::FunctionRef<void(const ElementView&)> f) {
  const std::string_view all = form_.elements;
  for (size_t at = 0; at < all.size(); at += element_bytes(all.data() + at)) {
    f(read_element(all.data() + at, 0, form_.base));
  }
}

// Of lists and sorted sets, which are kept in their order.
[[gnu::noinline]] Place InlineElements::place_of(const ElementView& element) const {
  return form_.ordered_by_score() ? place_by_score(score_in(element), element.place.id)
                                  : place_by_id(form_.kind, element.place.id);
}

[[gnu::flatten]] InlineElements::Bound InlineElements::lower_bound(const Place& place) const {
  const std::string_view all = form_.elements;
  const bool by_position = ordered_by_id(form_.kind);
  Bound bound;
  for (; bound.offset < all.size(); ++bound.rank) {
    const char* const at = all.data() + bound.offset;
    if ((by_position ? place_by_position(element_id(at)) : place_of(read_element(at, 0, form_.base))) >= place) break;
    bound.offset += element_bytes(at);
  }
  return bound;
}

// Where a new element goes: of hashes and sets behind the others.
size_t InlineElements::insertion(const ElementView& element) const {
  return is_sorted(form_.kind, element.place.id) ? lower_bound(place_of(element)).offset : form_.elements.size();
}

void InlineElements::splice(size_t at, size_t old_bytes, const ElementView* by) {
  if (form_.elements.data() != bytes_.data()) bytes_ = form_.elements;
  const size_t bytes = by == nullptr ? 0 : element_bytes(*by, form_.base);
  bytes_.replace(at, old_bytes, bytes, '\0');
  if (by != nullptr) write_element(bytes_.data() + at, bytes, *by, form_.base);
  form_.elements = bytes_;
}

void InlineElements::put(const ElementView& element, const ElementView* old) {
  if (form_.elements.empty()) form_.base = element.general ? ElementBase() : ElementBase{element.dot, element.hlc};
  if (old != nullptr && !form_.ordered_by_score()) {
    return splice(found_, element_bytes(form_.elements.data() + found_), &element);
  }
  if (old != nullptr) erase(*old);
  splice(insertion(element), 0, &element);
}

void InlineElements::erase(const ElementView& /*old*/) {
  splice(found_, element_bytes(form_.elements.data() + found_), nullptr);
}

void InlineElements::walk(uint64_t rank, bool backwards, Visitor f) {
  const std::string_view all = form_.elements;
  absl::InlinedVector<size_t, kMaxInline> passed;
  for (size_t at = 0; at < all.size(); at += element_bytes(all.data() + at)) {
    if (backwards && passed.size() <= rank) passed.push_back(at);
    if (backwards || rank > 0) {
      rank -= backwards ? 0 : 1;
      continue;
    }
    if (!f(read_element(all.data() + at, 0, form_.base))) return;
  }
  for (; !passed.empty(); passed.pop_back()) {
    if (!f(read_element(all.data() + passed.back(), 0, form_.base))) return;
  }
}

uint64_t InlineElements::rank(const Place& place) {
  if (is_sorted(form_.kind, place.id)) return lower_bound(place).rank;
  uint64_t below = 0;
  walk(0, false, [&](const ElementView& element) {
    const bool stands_before = element.place.id != place.id;
    below += stands_before;
    return stands_before;
  });
  return below;
}

void InlineElements::scan(uint64_t word, Visitor f) {
  absl::InlinedVector<ElementView, kMaxInline> found;
  visit([&](const ElementView& element) {
    found.push_back(element);
    found.back().place = place_by_id(form_.kind, element.place.id);
    if (found.back().place.word < word) found.pop_back();
  });
  std::sort(found.begin(), found.end(), [](const ElementView& a, const ElementView& b) { return a.place < b.place; });
  for (const ElementView& element : found) {
    if (!f(element)) return;
  }
}

}  // namespace capstan::lmdb_store
