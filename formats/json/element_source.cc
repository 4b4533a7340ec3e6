#include "formats/json/element_source.h"

#include <algorithm>
#include <utility>

#include "quorum/model/json_elements.h"

namespace capstan::json {

void MemorySource::add(Stored element) {
  element.id = copies_.emplace_back(element.id);
  element.bytes = copies_.emplace_back(element.bytes);
  elements_.push_back(element);
  is_sorted_ = false;
}

size_t MemorySource::index_of(std::string_view id) {
  if (!std::exchange(is_sorted_, true)) std::ranges::sort(elements_, {}, &Stored::id);
  return static_cast<size_t>(std::ranges::lower_bound(elements_, id, {}, &Stored::id) - elements_.begin());
}

size_t MemorySource::first_edit() { return index_of(kJsonEditPrefix); }

std::optional<Stored> MemorySource::find(std::string_view id) {
  const size_t index = index_of(id);
  if (index == elements_.size() || elements_[index].id != id) return std::nullopt;
  return elements_[index];
}

void MemorySource::for_each_top_level(absl::FunctionRef<void(const Stored&)> visit) {
  for (const Stored& element : elements_) {
    if (!is_json_edit(element.id)) visit(element);
  }
}

void MemorySource::walk(uint64_t rank, std::string_view prefix, absl::FunctionRef<bool(const Stored&)> visit) {
  for (size_t i = first_edit() + rank; i < elements_.size(); ++i) {
    if (!elements_[i].id.starts_with(prefix) || !visit(elements_[i])) return;
  }
}

}  // namespace capstan::json
