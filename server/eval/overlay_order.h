// Where an overlay's order differs from that of the elements below it. Converts between the ranks of the two in
// logarithmic time: it is a treap in which each node knows how many elements its subtree adds or hides.
#pragma once

#include <cstdint>
#include <memory>

#include "lmdb-store/collections/element_codec.h"

namespace capstan {

class OverlayOrder {
 public:
  struct Mark {
    lmdb_store::Place place;
    uint64_t rank_below = 0;                         // the number of elements below that precede the place
    bool hides = false;                              // the element below at this place
    const lmdb_store::ElementView* shows = nullptr;  // the overlay's element at this place
    int64_t difference() const { return int64_t{shows != nullptr} - int64_t{hides}; }
  };
  // What stands at a rank: an element of the overlay, or else one of a run [begin, end) of unchanged ranks below.
  struct Location {
    const lmdb_store::ElementView* shown = nullptr;
    uint64_t rank_below = 0;
    uint64_t begin = 0;
    uint64_t end = UINT64_MAX;
  };

  const Mark* find(const lmdb_store::Place& place) const;
  // Inserts or replaces the mark at its place. One that neither hides nor shows is erased.
  void set(const Mark& mark) { set(root_, mark); }
  void clear() { root_.reset(); }

  // Elements shown minus elements hidden.
  int64_t difference() const { return total(root_); }
  int64_t difference_before(const lmdb_store::Place& place) const;
  // Precondition: an element has this rank.
  Location locate(uint64_t rank) const;

 private:
  struct Node {
    Mark mark;
    uint64_t priority = 0;
    int64_t total = 0;
    std::unique_ptr<Node> children[2];  // before, after
  };
  using Tree = std::unique_ptr<Node>;

  static int64_t total(const Tree& tree) { return tree ? tree->total : 0; }
  static void recount(Node& node);
  static void rotate_up(Tree& tree, bool side);
  static void erase_root(Tree& tree);
  void set(Tree& tree, const Mark& mark);

  Tree root_;
  uint64_t inserted_ = 0;
};

}  // namespace capstan
