// A stream's elements as an ordered map, for Stream and ConsumerGroup. Changes are collected until commit(), and reads
// do not see them before. That spares most commands the cost of an overlay over the stored elements.
#pragma once

#include <absl/container/inlined_vector.h>

#include "server/commands/data/stream_layout.h"
#include "server/eval/evaluation.h"

namespace capstan {

class StreamElements {
 public:
  // Returns false to stop. It must not read other elements.
  using Visitor = absl::FunctionRef<bool(const Element&)>;

  StreamElements(Evaluation& evaluation, const KeyRef& key) : evaluation_(evaluation), key_(key) {}

  Evaluation& evaluation() { return evaluation_; }
  const KeyRef& key() const { return key_; }

  // The views of these two are valid until the next read.
  Element at(uint64_t rank) { return evaluation_.element_at(key_, rank); }
  std::optional<std::string_view> find(std::string_view id) { return evaluation_.element(key_, id); }
  // The number of elements before the key.
  uint64_t rank(const StreamKey& key) {
    return evaluation_.rank(key_, lmdb_store::place_by_id(ElementKind::kEntry, key.view()));
  }
  uint64_t count(const StreamKey& prefix) { return rank(prefix.end()) - rank(prefix); }
  void walk(uint64_t rank, bool backwards, Visitor visit) { evaluation_.walk_elements(key_, rank, backwards, visit); }
  // Visits the elements from `first` up to, but not including, `end`.
  void scan(const StreamKey& first, const StreamKey& end, Visitor visit) {
    walk(rank(first), false, [&](const Element& element) { return element.id < end.view() && visit(element); });
  }

  // These copy their arguments.
  void put(std::string_view id, std::string_view value) {
    changes_.push_back({evaluation_.keep(id), evaluation_.keep(value)});
  }
  void remove(std::string_view id) { changes_.push_back({evaluation_.keep(id), std::nullopt}); }
  void remove_range(const StreamKey& first, const StreamKey& end) {
    scan(first, end, [this](const Element& element) {
      remove(element.id);
      return true;
    });
  }
  void commit() {
    if (!changes_.empty()) evaluation_.change_elements(key_, ElementKind::kEntry, changes_);
    changes_.clear();
  }

 private:
  Evaluation& evaluation_;
  const KeyRef key_;
  absl::InlinedVector<ElementChange, 32> changes_;
};

}  // namespace capstan
