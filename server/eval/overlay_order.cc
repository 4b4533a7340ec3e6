#include "server/eval/overlay_order.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace capstan {
namespace {

constexpr size_t kMaxOrderEntries = 32;  // per node

template <typename Marks>
auto first_mark_from(Marks& marks, const lmdb_store::Place& place) {
  return std::find_if(marks.begin(), marks.end(), [&place](const auto& mark) { return !(mark.place < place); });
}

template <typename T>
std::vector<T> take_second_half(std::vector<T>& entries) {
  const auto middle = entries.begin() + std::ssize(entries) / 2;
  std::vector<T> half(std::make_move_iterator(middle), std::make_move_iterator(entries.end()));
  entries.erase(middle, entries.end());
  return half;
}

}  // namespace

// --- nodes

size_t OverlayOrder::Node::child_for(const lmdb_store::Place& at) const {
  size_t index = 0;
  while (index + 1 < children.size() && !(at < children[index + 1].place)) ++index;
  return index;
}

void OverlayOrder::Node::copy_first_mark() {
  if (size() == 0) return;
  place = marks.empty() ? children.front().place : marks.front().place;
  rank_below = marks.empty() ? children.front().rank_below : marks.front().rank_below;
}

OverlayOrder::Node OverlayOrder::Node::split() {
  Node second{.marks = take_second_half(marks), .children = take_second_half(children)};
  for (const Mark& mark : second.marks) second.total += mark.difference();
  for (const Node& child : second.children) second.total += child.total;
  second.copy_first_mark();
  total -= second.total;
  return second;
}

int64_t OverlayOrder::Node::set_in_leaf(const Mark& mark) {
  auto at = first_mark_from(marks, mark.place);
  if (at == marks.end() || at->place != mark.place) at = marks.insert(at, Mark());
  const int64_t change = mark.difference() - std::exchange(*at, mark).difference();
  if (!mark.hides && mark.shows == nullptr) marks.erase(at);
  return change;
}

// Nodes are never merged, so the height depends on the number of insertions.
int64_t OverlayOrder::Node::set(const Mark& mark) {
  int64_t change = 0;
  if (children.empty()) {
    change = set_in_leaf(mark);
  } else {
    const auto child = children.begin() + static_cast<ptrdiff_t>(child_for(mark.place));
    change = child->set(mark);
    if (child->size() == 0) {
      children.erase(child);
    } else if (child->size() == kMaxOrderEntries) {
      children.insert(child + 1, child->split());
    }
  }
  total += change;
  copy_first_mark();
  return change;
}

// --- the tree

void OverlayOrder::set(const Mark& mark) {
  root_.set(mark);
  if (root_.size() < kMaxOrderEntries) return;
  Node first = std::exchange(root_, {});
  root_.total = first.total;
  Node second = first.split();
  root_.children.push_back(std::move(first));
  root_.children.push_back(std::move(second));
  root_.copy_first_mark();
}

const OverlayOrder::Mark* OverlayOrder::find(const lmdb_store::Place& place) const {
  const Node* node = &root_;
  while (!node->children.empty()) node = &node->children[node->child_for(place)];
  const auto found = first_mark_from(node->marks, place);
  return found != node->marks.end() && found->place == place ? &*found : nullptr;
}

int64_t OverlayOrder::difference_before(const lmdb_store::Place& place) const {
  int64_t passed = 0;
  const Node* node = &root_;
  while (!node->children.empty()) {
    const size_t index = node->child_for(place);
    for (size_t i = 0; i < index; ++i) passed += node->children[i].total;
    node = &node->children[index];
  }
  std::for_each(node->marks.begin(), first_mark_from(node->marks, place),
                [&passed](const Mark& mark) { passed += mark.difference(); });
  return passed;
}

// Finds the last mark whose own rank is at most `rank`.
OverlayOrder::Location OverlayOrder::locate(uint64_t rank) const {
  Location location;
  int64_t passed = 0;
  const Node* node = &root_;
  while (!node->children.empty()) {
    const Node* child = node->children.data();
    for (; child != &node->children.back(); ++child) {
      if (child[1].rank_below + static_cast<uint64_t>(passed + child->total) > rank) {
        location.end = child[1].rank_below;
        break;
      }
      passed += child->total;
    }
    node = child;
  }
  for (const Mark& mark : node->marks) {
    const uint64_t mark_rank = mark.rank_below + static_cast<uint64_t>(passed);
    if (mark_rank > rank) {
      location.end = mark.rank_below;
      break;
    }
    if (mark_rank == rank && mark.shows != nullptr) return {.shown = mark.shows};
    passed += mark.difference();
    location.begin = mark.rank_below + uint64_t{mark.hides};
  }
  location.rank_below = rank - static_cast<uint64_t>(passed);
  return location;
}

}  // namespace capstan
