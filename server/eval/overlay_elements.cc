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

// Hashes and sets are in the order that they have below, which their ranks there say; what is new stands behind that.
constexpr uint64_t kNew = uint64_t{1} << 63;

}  // namespace

// --- changes

OverlayElements::Change& OverlayElements::change(std::string_view id) {
  const auto found = changes_.find(id);
  if (found != changes_.end()) return found->second;
  const auto added = changes_.try_emplace(std::string(id)).first;
  Change& change = added->second;
  change.id = added->first;
  change.arrival = arrivals_++;
  if (!placed_) return change;
  locate_below(change);
  if (change.below) {
    mark_at(place(change, change.word_below)).hides = true;
    --difference_;
  }
  return change;
}

void OverlayElements::put(const ElementView& element, const ElementView* /*old*/) {
  Change& changed = change(element.place.id);
  if (placed_ && changed.exists) unshow(changed);
  changed.value = element.value;
  changed.element = element;
  changed.element.place = {0, changed.id};
  changed.element.value = changed.value;
  changed.exists = true;
  changed.record = record_;
  if (placed_) show(changed);
}

void OverlayElements::erase(const ElementView& old) {
  Change& changed = change(old.place.id);
  if (placed_ && changed.exists) unshow(changed);
  changed.exists = false;
  changed.record = record_;
}

void OverlayElements::settle(std::string_view id, uint64_t number) {
  placed_ = false;
  const auto found = changes_.find(id);
  if (found != changes_.end() && found->second.record <= number) changes_.erase(found);
}

void OverlayElements::contested_members(std::vector<std::string>& out) {
  if (base_ != nullptr) base_->contested_members(out);
  for (const auto& [id, changed] : changes_) {
    if (changed.exists && changed.element.general) out.push_back(id);
  }
}

// --- the order

Place OverlayElements::place(const Change& change, uint64_t word) const {
  if (kind_ == ElementKind::kScore) return {word, change.id};
  return {word, ordered_by_id(kind_) ? place_by_id(kind_, change.id).id : std::string_view()};
}

void OverlayElements::locate_below(Change& change) {
  ElementView found;
  change.below = base_ != nullptr && base_->find(change.id, found);
  if (!change.below) return;
  const Place by_id = place_by_id(kind_, change.id);
  if (kind_ == ElementKind::kScore) {
    change.word_below = lmdb_store::ordered_score(lmdb_store::score_in(found));
  } else {
    change.word_below = ordered_by_id(kind_) ? by_id.word : base_->rank(by_id);
  }
}

// Precondition: it exists, and locate_below() was there.
uint64_t OverlayElements::word_of(const Change& change) const {
  if (kind_ == ElementKind::kScore) return lmdb_store::ordered_score(lmdb_store::score_in(change.element));
  if (ordered_by_id(kind_)) return place_by_id(kind_, change.id).word;
  return change.below ? change.word_below : kNew + change.arrival;
}

void OverlayElements::show(Change& change) {
  change.word = word_of(change);
  mark_at(place(change, change.word)).shows = &change;
  ++difference_;
}

void OverlayElements::unshow(const Change& change) {
  const auto before = [](const Mark& mark, const Place& at) { return mark.place < at; };
  const auto mark = std::lower_bound(marks_.begin(), marks_.end(), place(change, change.word), before);
  CHECK(mark != marks_.end() && mark->shows == &change);
  mark->shows = nullptr;
  --difference_;
  if (!mark->hides) marks_.erase(mark);
}

OverlayElements::Mark& OverlayElements::mark_at(const Place& at) {
  const auto before = [](const Mark& mark, const Place& place) { return mark.place < place; };
  const auto found = std::lower_bound(marks_.begin(), marks_.end(), at, before);
  const bool there = found != marks_.end() && found->place == at;
  first_run_ = std::min(first_run_, static_cast<size_t>(found - marks_.begin()));
  last_run_ = std::min(last_run_, static_cast<size_t>(marks_.end() - found) - (there ? 1 : 0));
  if (there) return *found;
  Mark mark{.place = at};
  if (!ordered()) {
    mark.rank_below = std::min(at.word, base_size_);
  } else if (base_ != nullptr) {
    mark.rank_below = base_->rank(at);
  }
  return *marks_.insert(found, mark);
}

void OverlayElements::place_all() {
  if (placed_) return;
  marks_.clear();
  first_run_ = last_run_ = 0;
  difference_ = 0;
  std::vector<std::pair<Place, Change*>> hidden, shown;
  for (auto& [id, change] : changes_) {
    locate_below(change);
    if (change.below) hidden.emplace_back(place(change, change.word_below), &change);
    if (change.exists) shown.emplace_back(place(change, word_of(change)), &change);
  }
  // Sorted, few marks are moved when others are put before them.
  std::sort(hidden.begin(), hidden.end());
  std::sort(shown.begin(), shown.end());
  for (const auto& [at, change] : hidden) mark_at(at).hides = true;
  difference_ -= static_cast<int64_t>(hidden.size());
  for (const auto& [at, change] : shown) show(*change);
  placed_ = true;
}

void OverlayElements::extend_runs() {
  const size_t size = marks_.size();
  const auto continues = [](const Mark& mark, uint64_t rank) { return mark.only_hides() && mark.rank_below == rank; };
  while (first_run_ < size && continues(marks_[first_run_], first_run_)) ++first_run_;
  while (last_run_ < size && continues(marks_[size - 1 - last_run_], base_size_ - 1 - last_run_)) ++last_run_;
}

// Where the element of that rank, or the end, is next.
OverlayElements::Spot OverlayElements::spot_of(uint64_t rank) {
  const auto size = static_cast<uint64_t>(static_cast<int64_t>(base_size_) + difference_);
  CHECK(rank <= size);
  extend_runs();
  if (rank <= size / 2) {
    Spot spot{first_run_, first_run_};
    for (; spot.mark < marks_.size(); ++spot.mark) {
      const Mark& mark = marks_[spot.mark];
      const uint64_t between = mark.rank_below - spot.below;
      if (rank < between || (rank == between && mark.shows != nullptr)) break;
      rank -= between + (mark.shows != nullptr ? 1 : 0);
      spot.below = mark.rank_below + (mark.hides ? 1 : 0);
    }
    spot.below += rank;
    return spot;
  }
  uint64_t left = size - rank;
  Spot spot{marks_.size() - last_run_, base_size_ - last_run_};
  for (; spot.mark > 0 && left > 0; --spot.mark) {
    const Mark& mark = marks_[spot.mark - 1];
    const uint64_t between = spot.below - mark.rank_below - (mark.hides ? 1 : 0);
    if (left <= between) break;
    left -= between + (mark.shows != nullptr ? 1 : 0);
    spot.below = mark.rank_below;
  }
  spot.below -= left;
  return spot;
}

bool OverlayElements::walk_on(Spot& spot, Visitor f) {
  const uint64_t end = spot.mark < marks_.size() ? marks_[spot.mark].rank_below : base_size_;
  if (spot.below < end) {
    bool more = true;
    base_->walk(spot.below, false, [&](const ElementView& element) {
      more = f(element);
      return more && ++spot.below < end;
    });
    if (!more) return false;
  }
  if (spot.mark == marks_.size()) return false;
  const Mark& mark = marks_[spot.mark++];
  spot.below += mark.hides ? 1 : 0;
  return mark.shows == nullptr || f(mark.shows->element);
}

bool OverlayElements::walk_back(Spot& spot, Visitor f) {
  const Mark* const mark = spot.mark > 0 ? &marks_[spot.mark - 1] : nullptr;
  const uint64_t begin = mark == nullptr ? 0 : mark->rank_below + (mark->hides ? 1 : 0);
  if (spot.below > begin) {
    bool more = true;
    base_->walk(spot.below - 1, true, [&](const ElementView& element) {
      more = f(element);
      return more && --spot.below > begin;
    });
    if (!more) return false;
  }
  if (mark == nullptr) return false;
  --spot.mark;
  spot.below = mark->rank_below;
  return mark->shows == nullptr || f(mark->shows->element);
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
  const auto size = static_cast<uint64_t>(static_cast<int64_t>(base_size_) + difference_);
  if (size == 0 || (!backwards && rank >= size)) return;
  if (backwards) {
    Spot spot = spot_of(std::min(rank, size - 1) + 1);
    while (walk_back(spot, f)) {
    }
  } else {
    Spot spot = spot_of(rank);
    while (walk_on(spot, f)) {
    }
  }
}

uint64_t OverlayElements::rank(const Place& at) {
  place_all();
  Place target = at;
  uint64_t below = 0;
  if (ordered()) {
    if (base_ != nullptr) below = base_->rank(at);
  } else {
    const auto found = changes_.find(at.id);
    target = {found == changes_.end() ? base_->rank(at) : found->second.word, {}};
    below = std::min(target.word, base_size_);
  }
  const auto before = [](const Mark& mark, const Place& place) { return mark.place < place; };
  const auto end = std::lower_bound(marks_.begin(), marks_.end(), target, before);
  int64_t difference = 0;
  if (end - marks_.begin() <= marks_.end() - end) {
    for (auto mark = marks_.begin(); mark != end; ++mark) difference += mark->difference();
  } else {
    difference = difference_;
    for (auto mark = end; mark != marks_.end(); ++mark) difference -= mark->difference();
  }
  return static_cast<uint64_t>(static_cast<int64_t>(below) + difference);
}

void OverlayElements::scan(uint64_t word, Visitor f) {
  std::vector<ElementView> above;
  for (const auto& [id, change] : changes_) {
    if (!change.exists) continue;
    above.push_back(change.element);
    above.back().place = place_by_id(ElementKind::kMember, id);
    if (above.back().place.word < word) above.pop_back();
  }
  std::sort(above.begin(), above.end(), [](const ElementView& a, const ElementView& b) { return a.place < b.place; });
  auto next = above.begin();
  bool more = true;
  const auto show_until = [&](uint64_t end) {
    while (more && next != above.end() && next->place.word <= end) more = f(*next++);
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
