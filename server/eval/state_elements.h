// A decoded key as a collection: what commands see of a key while records that are not applied yet touch it.
#pragma once

#include <deque>
#include <string>
#include <string_view>
#include <vector>

#include "lmdb-store/collections/collection_join.h"
#include "quorum/model/key_state.h"

namespace capstan {

// An element with several versions shows them all; any other shows only its value.
class StateElements final : public lmdb_store::ElementsReader {
 public:
  // The elements of that kind. The state outlives it.
  void show(const KeyState& state, ElementKind kind);

  bool find(std::string_view id, lmdb_store::ElementView& out) override;
  void visit(absl::FunctionRef<void(const lmdb_store::ElementView&)> f) override;
  void walk(uint64_t rank, bool backwards, Visitor f) override;
  uint64_t rank(const lmdb_store::Place& place) override;
  void scan(uint64_t word, Visitor f) override;

 private:
  lmdb_store::ElementView view(const ElementState& element);
  // Of lists and sorted sets.
  lmdb_store::Place place_of(const ElementState& element);

  const KeyState* state_ = nullptr;
  ElementKind kind_ = ElementKind::kMember;
  std::vector<const ElementState*> elements_;  // in their order
  std::deque<std::string> scratch_;
};

}  // namespace capstan
