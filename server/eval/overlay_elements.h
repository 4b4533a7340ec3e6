// A collection's elements with changes over them that are not applied yet: a leader's pending records', or those of the
// record under construction. Reads cost what they cost below, plus the logarithm of the number of changes. Belongs to
// the shard's worker.
#pragma once

#include <absl/container/node_hash_map.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "base/hash.h"
#include "lmdb-store/collections/collection_join.h"
#include "server/eval/overlay_order.h"

namespace capstan {

class OverlayElements final : public lmdb_store::Elements {
 public:
  explicit OverlayElements(ElementKind kind) : kind_(kind) {}

  // What lies below, and how many elements that has; nullptr: nothing. It outlives the next call.
  void lay_over(lmdb_store::ElementsReader* base, uint64_t size) {
    base_ = base;
    base_size_ = size;
  }
  // What lies below has other elements than before.
  void base_changed() {
    placed_ = false;
    expired_.reset();
    building_.reset();
  }
  // Who makes the changes that follow.
  void set_record(uint64_t number) { record_ = number; }
  // The element is below as that record left it: nothing is above it, if no later record changed it.
  void settle(std::string_view id, uint64_t number);
  // Without changes, it is what lies below.
  bool plain() const { return changes_.empty(); }
  size_t changes() const { return changes_.size(); }
  // Builds the orders for walk() and scan() in slices of `limit` changes. Returns false once they are complete.
  bool build_orders(size_t limit);
  lmdb_store::ElementsReader* base() const { return base_; }

  bool find(std::string_view id, lmdb_store::ElementView& out) override;
  void visit(absl::FunctionRef<void(const lmdb_store::ElementView&)> f) override;
  void walk(uint64_t rank, bool backwards, Visitor f) override;
  uint64_t rank(const lmdb_store::Place& place) override;
  void scan(uint64_t word, Visitor f) override;
  void contested_members(std::vector<std::string>& out) override;
  uint64_t count_expired(int64_t now_ms) override;
  void visit_expired(int64_t now_ms, IdVisitor f) override;
  void put(const lmdb_store::ElementView& element, const lmdb_store::ElementView* old) override;
  void erase(const lmdb_store::ElementView& old) override;

 private:
  struct HashId {
    using is_transparent = void;
    size_t operator()(std::string_view id) const { return hash64(id); }
  };
  struct Change {
    std::string_view id() const { return element.place.id; }

    // Its id always views the map's key. The rest is valid if the element exists, and views `value`.
    lmdb_store::ElementView element;
    std::string value;
    uint64_t record = 0;
    uint64_t arrival = 0;
    bool exists = false;
    // Valid while placed_: whether the base has the element, its sort word there, and its sort word in the overlay.
    bool below = false;
    uint64_t word_below = 0;
    uint64_t word = 0;
  };

  // How many more fields have expired at that time here than below.
  struct ExpiredDifference {
    int64_t now_ms = 0;
    int64_t fields = 0;

    void add(const lmdb_store::ElementView* before, const lmdb_store::ElementView* after);
  };

  bool is_sorted(std::string_view id) const { return lmdb_store::is_sorted(kind_, id); }
  lmdb_store::Place scan_place(std::string_view id) const;
  Change& change(std::string_view id);
  lmdb_store::Place place(const Change& change, uint64_t word) const;
  void place_all();
  uint64_t word_of(const Change& change) const;
  void show(Change& change);
  void unshow(const Change& change);
  void hide_below(Change& change);
  OverlayOrder::Mark mark_at(const lmdb_store::Place& place);

  const ElementKind kind_;
  lmdb_store::ElementsReader* base_ = nullptr;
  uint64_t base_size_ = 0;
  uint64_t record_ = 0;
  absl::node_hash_map<std::string, Change, HashId, std::equal_to<>> changes_;
  OverlayOrder order_;  // built on demand; valid while placed_
  bool placed_ = false;
  std::optional<std::set<lmdb_store::Place>> scan_order_;  // of the changes that exist; built on demand
  std::optional<ExpiredDifference> expired_;               // built on demand
  uint64_t arrivals_ = 0;
  // The progress of build_orders(). Any change ends it.
  struct Building {
    decltype(changes_)::iterator next;
    std::set<lmdb_store::Place> scan_order;
  };
  std::unique_ptr<Building> building_;
};

}  // namespace capstan
