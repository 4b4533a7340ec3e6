#include "server/eval/overlay_order.h"

#include "base/hash.h"

namespace capstan {

const OverlayOrder::Mark* OverlayOrder::find(const lmdb_store::Place& place) const {
  const Node* node = root_.get();
  while (node != nullptr && node->mark.place != place) node = node->children[node->mark.place < place].get();
  return node != nullptr ? &node->mark : nullptr;
}

void OverlayOrder::recount(Node& node) {
  node.total = total(node.children[0]) + node.mark.difference() + total(node.children[1]);
}

// Makes the child on this side the root, which the caller recounts.
void OverlayOrder::rotate_up(Tree& tree, bool side) {
  Tree child = std::move(tree->children[side]);
  tree->children[side] = std::move(child->children[!side]);
  recount(*tree);
  child->children[!side] = std::move(tree);
  tree = std::move(child);
}

void OverlayOrder::erase_root(Tree& tree) {
  const auto& [before, after] = tree->children;
  if (!before && !after) return tree.reset();
  const bool side = !before || (after && after->priority > before->priority);
  rotate_up(tree, side);
  erase_root(tree->children[!side]);
  recount(*tree);
}

void OverlayOrder::set(Tree& tree, const Mark& mark) {
  if (!tree) {
    tree = std::make_unique<Node>();
    tree->mark.place = mark.place;
    tree->priority = mix64(++inserted_, mark.place.word);
  }
  if (tree->mark.place == mark.place) {
    if (!mark.hides && mark.shows == nullptr) return erase_root(tree);
    tree->mark = mark;
  } else {
    const bool side = tree->mark.place < mark.place;
    set(tree->children[side], mark);
    if (tree->children[side] && tree->children[side]->priority > tree->priority) rotate_up(tree, side);
  }
  recount(*tree);
}

int64_t OverlayOrder::difference_before(const lmdb_store::Place& place) const {
  int64_t passed = 0;
  for (const Node* node = root_.get(); node != nullptr;) {
    const bool after = node->mark.place < place;
    if (after) passed += node->total - total(node->children[1]);
    node = node->children[after].get();
  }
  return passed;
}

OverlayOrder::Location OverlayOrder::locate(uint64_t rank) const {
  Location location;
  int64_t passed = 0;
  for (const Node* node = root_.get(); node != nullptr;) {
    const Mark& mark = node->mark;
    const int64_t before = passed + total(node->children[0]);
    const uint64_t mark_rank = mark.rank_below + static_cast<uint64_t>(before);
    if (mark_rank == rank && mark.shows != nullptr) return {.shown = mark.shows};
    if (mark_rank <= rank) {
      passed = before + mark.difference();
      location.begin = mark.rank_below + uint64_t{mark.hides};
    } else {
      location.end = mark.rank_below;
    }
    node = node->children[mark_rank <= rank].get();
  }
  location.rank_below = rank - static_cast<uint64_t>(passed);
  return location;
}

}  // namespace capstan
