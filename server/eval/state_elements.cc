#include "server/eval/state_elements.h"

#include <algorithm>

#include "quorum/model/blind_increment.h"
#include "quorum/model/version.h"

namespace capstan {

using lmdb_store::ElementView;

void StateElements::show(const KeyState& state, ElementKind kind) {
  state_ = &state;
  kind_ = kind;
  elements_.clear();
  scratch_.clear();
  for (const ElementState& element : state.elements()) {
    if (element.kind == kind) elements_.push_back(&element);
  }
  if (!is_ordered(kind) && kind != ElementKind::kJson) return;
  std::sort(elements_.begin(), elements_.end(),
            [this](const ElementState* a, const ElementState* b) { return place_of(*a) < place_of(*b); });
}

lmdb_store::Place StateElements::place_of(const ElementState& element) {
  if (kind_ != ElementKind::kScore) return lmdb_store::place_by_id(kind_, element.id);
  std::string joined;
  ElementView score;
  score.value = value_with(element.versions, winner(element.versions), joined, kind_);
  return lmdb_store::place_by_score(lmdb_store::score_in(score), element.id);
}

ElementView StateElements::view(const ElementState& element) {
  ElementView out;
  out.place.id = element.id;
  out.deadline.at_ms = deadline_of(element.versions);
  // Documents need the timestamps and dots, which only the general form has here.
  if (kind_ == ElementKind::kJson || !needs_no_resolution(element.versions)) {
    Encoder encoded(scratch_.emplace_back());
    encode_versions(element.versions, encoded);
    out.general = true;
    out.value = scratch_.back();
    return out;
  }
  std::string joined;
  out.value = *value_of(element.versions, joined, kind_);
  if (!joined.empty() && out.value.data() == joined.data()) out.value = scratch_.emplace_back(joined);
  return out;
}

bool StateElements::find(std::string_view id, ElementView& out) {
  const ElementState* const found = state_->find(kind_, id);
  if (found != nullptr) out = view(*found);
  return found != nullptr;
}

void StateElements::visit(absl::FunctionRef<void(const ElementView&)> f) {
  for (const ElementState* const element : elements_) f(view(*element));
}

void StateElements::walk(uint64_t rank, bool backwards, Visitor f) {
  if (elements_.empty()) return;
  if (!backwards) {
    for (; rank < elements_.size() && f(view(*elements_[rank])); ++rank) {
    }
    return;
  }
  for (rank = std::min<uint64_t>(rank, elements_.size() - 1); f(view(*elements_[rank])) && rank > 0; --rank) {
  }
}

uint64_t StateElements::rank(const lmdb_store::Place& place) {
  if (!lmdb_store::is_sorted(kind_, place.id)) {
    const auto is_it = [&](const ElementState* element) { return element->id == place.id; };
    return static_cast<uint64_t>(std::find_if(elements_.begin(), elements_.end(), is_it) - elements_.begin());
  }
  const auto before = [this](const ElementState* element, const lmdb_store::Place& at) {
    return place_of(*element) < at;
  };
  const auto found = std::lower_bound(elements_.begin(), elements_.end(), place, before);
  return static_cast<uint64_t>(found - elements_.begin());
}

void StateElements::scan(uint64_t word, Visitor f) {
  std::vector<std::pair<lmdb_store::Place, const ElementState*>> found;
  for (const ElementState* const element : elements_) {
    const lmdb_store::Place place = lmdb_store::place_by_id(kind_, element->id);
    if (place.word >= word) found.emplace_back(place, element);
  }
  std::sort(found.begin(), found.end());
  for (const auto& [place, element] : found) {
    ElementView shown = view(*element);
    shown.place = place;
    if (!f(shown)) return;
  }
}

}  // namespace capstan
