// Where an overlay's order differs from that of the elements below it. Converts between the ranks of the two in
// logarithmic time: it is a B+-tree in which each branch knows how many elements its subtree adds or hides. The nodes
// are wide, because a large transaction spends its time on cache misses.
#pragma once

#include <cstdint>
#include <vector>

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
  void set(const Mark& mark);
  void clear() { root_ = {}; }

  // Elements shown minus elements hidden.
  int64_t difference() const { return root_.total; }
  int64_t difference_before(const lmdb_store::Place& place) const;
  // Precondition: an element has this rank.
  Location locate(uint64_t rank) const;

 private:
  // A subtree: a leaf has marks, and an inner node has children. Only the root may be empty.
  struct Node {
    // Of the subtree's first mark.
    lmdb_store::Place place;
    uint64_t rank_below = 0;
    int64_t total = 0;  // the sum of the marks' differences
    std::vector<Mark> marks;
    std::vector<Node> children;

    size_t size() const { return marks.size() + children.size(); }
    size_t child_for(const lmdb_store::Place& at) const;
    // Returns the change of the total.
    int64_t set(const Mark& mark);
    int64_t set_in_leaf(const Mark& mark);
    void copy_first_mark();
    // Moves the second half of the entries to a new node.
    Node split();
  };

  Node root_;
};

}  // namespace capstan
