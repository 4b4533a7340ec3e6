#include "server/eval/overlay_elements.h"

#include <absl/container/flat_hash_set.h>

#include <algorithm>
#include <vector>

#include "base/check.h"

namespace capstan {

using lmdb_store::ElementView;
using lmdb_store::Place;
using lmdb_store::place_by_id;

namespace {

// An element that is not sorted keeps its order: its word is its rank below plus 1, so that it follows the edits of a
// JSON document. New elements come last.
constexpr uint64_t kNew = uint64_t{1} << 63;

}  // namespace

Place OverlayElements::scan_place(std::string_view id) const {
  return place_by_id(ordered_by_id(kind_) ? ElementKind::kMember : kind_, id);
}

// --- changes

OverlayElements::Change& OverlayElements::change(std::string_view id) {
  building_.reset();
  const auto found = changes_.find(id);
  if (found != changes_.end()) return found->second;
  const auto added = changes_.try_emplace(std::string(id)).first;
  Change& change = added->second;
  change.element.place.id = added->first;
  change.arrival = arrivals_++;
  if (placed_) hide_below(change);
  return change;
}

void OverlayElements::put(const ElementView& element, const ElementView* old) {
  if (expired_) expired_->add(old, &element);
  Change& changed = change(element.place.id);
  if (placed_ && changed.exists) unshow(changed);
  const std::string_view id = changed.id();
  changed.value = element.value;
  changed.element = element;
  changed.element.place = {0, id};
  changed.element.value = changed.value;
  changed.exists = true;
  changed.record = record_;
  if (placed_) show(changed);
  if (scan_order_) scan_order_->insert(scan_place(changed.id()));
}

void OverlayElements::erase(const ElementView& old) {
  if (expired_) expired_->add(&old, nullptr);
  Change& changed = change(old.place.id);
  if (placed_ && changed.exists) unshow(changed);
  if (scan_order_) scan_order_->erase(scan_place(changed.id()));
  changed.exists = false;
  changed.record = record_;
}

void OverlayElements::settle(std::string_view id, uint64_t number) {
  base_changed();
  const auto found = changes_.find(id);
  if (found == changes_.end() || found->second.record > number) return;
  if (scan_order_) scan_order_->erase(scan_place(id));
  changes_.erase(found);
}

void OverlayElements::contested_members(std::vector<std::string>& out) {
  if (base_ != nullptr) base_->contested_members(out);
  for (const auto& [id, changed] : changes_) {
    if (changed.exists && changed.element.general) out.push_back(id);
  }
}

// --- expired fields

void OverlayElements::ExpiredDifference::add(const ElementView* before, const ElementView* after) {
  fields -= before != nullptr && has_passed(before->deadline.at_ms, now_ms);
  fields += after != nullptr && has_passed(after->deadline.at_ms, now_ms);
}

uint64_t OverlayElements::count_expired(int64_t now_ms) {
  const uint64_t below = base_ != nullptr ? base_->count_expired(now_ms) : 0;
  if (!expired_ || expired_->now_ms != now_ms) {
    ExpiredDifference difference{now_ms};
    for (const auto& [id, changed] : changes_) {
      ElementView found;
      difference.add(below != 0 && base_->find(id, found) ? &found : nullptr,
                     changed.exists ? &changed.element : nullptr);
    }
    expired_ = difference;
  }
  return below + static_cast<uint64_t>(expired_->fields);
}

void OverlayElements::visit_expired(int64_t now_ms, IdVisitor f) {
  bool more = true;
  if (base_ != nullptr)
    base_->visit_expired(now_ms, [&](std::string_view id) { return more = changes_.contains(id) || f(id); });
  for (auto at = changes_.begin(); more && at != changes_.end(); ++at) {
    if (at->second.exists && has_passed(at->second.element.deadline.at_ms, now_ms)) more = f(at->first);
  }
}

// --- the order

Place OverlayElements::place(const Change& change, uint64_t word) const {
  if (kind_ == ElementKind::kScore) return {word, change.id()};
  return {word, is_sorted(change.id()) ? place_by_id(kind_, change.id()).id : std::string_view()};
}

void OverlayElements::hide_below(Change& change) {
  ElementView found;
  change.below = base_ != nullptr && base_->find(change.id(), found);
  if (!change.below) return;
  const Place by_id = place_by_id(kind_, change.id());
  if (kind_ == ElementKind::kScore) {
    change.word_below = lmdb_store::ordered_score(lmdb_store::score_in(found));
  } else {
    change.word_below = is_sorted(change.id()) ? by_id.word : base_->rank(by_id) + 1;
  }
  OverlayOrder::Mark mark = mark_at(place(change, change.word_below));
  mark.hides = true;
  order_.set(mark);
}

// Precondition: it exists, and hide_below() was there.
uint64_t OverlayElements::word_of(const Change& change) const {
  if (kind_ == ElementKind::kScore) return lmdb_store::ordered_score(lmdb_store::score_in(change.element));
  if (is_sorted(change.id())) return place_by_id(kind_, change.id()).word;
  return change.below ? change.word_below : kNew + change.arrival;
}

void OverlayElements::show(Change& change) {
  change.word = word_of(change);
  OverlayOrder::Mark mark = mark_at(place(change, change.word));
  mark.shows = &change.element;
  order_.set(mark);
}

void OverlayElements::unshow(const Change& change) {
  OverlayOrder::Mark mark = mark_at(place(change, change.word));
  CHECK(mark.shows == &change.element);
  mark.shows = nullptr;
  order_.set(mark);
}

OverlayOrder::Mark OverlayElements::mark_at(const Place& at) {
  if (const OverlayOrder::Mark* const found = order_.find(at)) return *found;
  if (!is_sorted(at.id)) return {at, std::min(at.word - 1, base_size_)};
  return {at, base_ != nullptr ? base_->rank(at) : 0};
}

void OverlayElements::place_all() {
  if (placed_) return;
  building_.reset();  // its part of the order is lost if a cold page ends this loop
  order_.clear();
  for (auto& [id, change] : changes_) {
    hide_below(change);
    if (change.exists) show(change);
  }
  placed_ = true;
}

bool OverlayElements::build_orders(size_t limit) {
  const bool lacks_scan_order = !scan_order_ && !ordered_by_id(kind_);
  if (placed_ && !lacks_scan_order) return false;
  if (!building_) {
    building_ = std::make_unique<Building>(Building{changes_.begin()});
    if (!placed_) order_.clear();
  }
  for (; limit > 0 && building_->next != changes_.end(); --limit, ++building_->next) {
    Change& change = building_->next->second;
    if (!placed_) hide_below(change);
    if (!placed_ && change.exists) show(change);
    if (lacks_scan_order && change.exists) building_->scan_order.insert(scan_place(change.id()));
  }
  if (building_->next != changes_.end()) return true;
  placed_ = true;
  if (lacks_scan_order) scan_order_ = std::move(building_->scan_order);
  building_.reset();
  return false;
}

// --- reading

bool OverlayElements::find(std::string_view id, ElementView& out) {
  const auto found = changes_.find(id);
  if (found == changes_.end()) return base_ != nullptr && base_->find(id, out);
  if (found->second.exists) out = found->second.element;
  return found->second.exists;
}

void OverlayElements::visit(absl::FunctionRef<void(const ElementView&)> f) {
  // Hashes and sets keep the order in which their elements came, also where this is copied.
  absl::flat_hash_set<const Change*> shown;
  if (base_ != nullptr) {
    base_->visit([&](const ElementView& element) {
      const auto found = changes_.find(element.place.id);
      if (found == changes_.end()) return f(element);
      if (found->second.exists) f(found->second.element);
      shown.insert(&found->second);
    });
  }
  std::vector<const Change*> fresh;
  for (const auto& [id, change] : changes_) {
    if (change.exists && !shown.contains(&change)) fresh.push_back(&change);
  }
  std::sort(fresh.begin(), fresh.end(), [](const Change* a, const Change* b) { return a->arrival < b->arrival; });
  for (const Change* const change : fresh) f(change->element);
}

void OverlayElements::walk(uint64_t rank, bool backwards, Visitor f) {
  place_all();
  const uint64_t size = base_size_ + static_cast<uint64_t>(order_.difference());
  if (backwards) rank = std::min(rank, size - 1);
  bool more = rank < size;
  const auto step = [&](const ElementView& element) { more = f(element) && (backwards ? rank-- > 0 : ++rank < size); };
  while (more) {
    const OverlayOrder::Location at = order_.locate(rank);
    if (at.shown != nullptr) {
      step(*at.shown);
      continue;
    }
    uint64_t left = backwards ? at.rank_below - at.begin + 1 : at.end - at.rank_below;
    base_->walk(at.rank_below, backwards, [&](const ElementView& element) {
      step(element);
      return more && --left > 0;
    });
    CHECK(!more || left == 0, "a collection has fewer elements than its size");
  }
}

uint64_t OverlayElements::rank(const Place& at) {
  place_all();
  Place target = at;
  uint64_t below = 0;
  if (is_sorted(at.id)) {
    if (base_ != nullptr) below = base_->rank(at);
  } else {
    const auto found = changes_.find(at.id);
    target = {found == changes_.end() ? base_->rank(at) + 1 : found->second.word, {}};
    below = std::min(target.word - 1, base_size_);
  }
  return below + static_cast<uint64_t>(order_.difference_before(target));
}

void OverlayElements::scan(uint64_t word, Visitor f) {
  if (!scan_order_) {
    scan_order_.emplace();
    for (const auto& [id, change] : changes_) {
      if (change.exists) scan_order_->insert(scan_place(id));
    }
  }
  auto next = scan_order_->lower_bound({word, {}});
  bool more = true;
  const auto show_until = [&](uint64_t end) {
    for (; more && next != scan_order_->end() && next->word <= end; ++next) {
      ElementView element = changes_.find(next->id)->second.element;
      element.place = *next;
      more = f(element);
    }
  };
  if (base_ != nullptr) {
    base_->scan(word, [&](const ElementView& element) {
      show_until(element.place.word);
      if (more && !changes_.contains(element.place.id)) more = f(element);
      return more;
    });
  }
  show_until(UINT64_MAX);
}

}  // namespace capstan
