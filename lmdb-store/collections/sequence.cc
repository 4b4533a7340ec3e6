#include "lmdb-store/collections/sequence.h"

#include <algorithm>

#include "base/check.h"

namespace capstan::lmdb_store {

Sequence::Sequence(PageStore& store, LeafForm form, const Root& root)
    : store_(store), form_(form), root_{nullptr, root.number, root.elements}, root_level_(root.level) {
  CHECK(root.level <= InnerPage::kMaxLevel && (root.number == 0) == (root.elements == 0));
}

Sequence::~Sequence() { drop(SIZE_MAX); }

// ---- getting at pages ----------------------------------------------------------------------------------------------

void Sequence::note(const InnerPage::Child& child, unsigned level, const Target& target, Missing missing) const {
  if (missing.pages->size() >= missing.most) return;
  const PageRef ref{child.number, static_cast<uint8_t>(level), form_, child.elements};
  missing.pages->push_back({ref, target.by_rank, target.rank, target.place.word, std::string(target.place.id)});
}

[[gnu::noinline]] Page* Sequence::resident(const InnerPage::Child& child, unsigned level, const Target& target,
                                           Missing missing) {
  if (child.page != nullptr) return child.page;
  const PageRef ref{child.number, static_cast<uint8_t>(level), form_, child.elements};
  Page* const page = store_.load(ref, missing.pages == nullptr);
  if (page == nullptr) {
    CHECK(missing.pages != nullptr, "a page was not loaded");
    note(child, level, target, missing);
    return nullptr;
  }
  store_.add_loaded(*page);
  return page;
}

Page* Sequence::root_page(const Target& target, Missing missing) {
  return root_.page = resident(root_, root_level_, target, missing);
}

Page* Sequence::child_page(InnerPage& parent, size_t index, const Target& target, Missing missing) {
  if (Page* const page = parent.page(index)) return page;
  Page* const page = resident(parent.child(index), parent.level - 1u, target, missing);
  parent.set_page(index, page);
  return page;
}

// ---- fingers -------------------------------------------------------------------------------------------------------

inline bool Sequence::Finger::holds(const Place& place) const {
  if (place.word - low > high - low || leaf == nullptr) return false;
  const auto separator = [this](unsigned level, size_t after) {
    return steps[level].page->separator(steps[level].index + after).id;
  };
  return (place.word != low || low_level == 0 || separator(low_level, 0) <= place.id) &&
         (place.word != high || high_level == 0 || place.id < separator(high_level, 1));
}

LeafPage::Found Sequence::Finger::find(const Place& place) {
  const LeafPage::Found found = slot == kNoSlot || leaf->count == 0 ? leaf->find(place) : leaf->find_near(slot, place);
  slot = static_cast<uint16_t>(found.slot);
  return found;
}

Sequence::Finger& Sequence::take_finger() {
  if (fingers_.size() == 1 && root_level_ > 0 && root_.page != nullptr &&
      (root_level_ > 1 || root_.page->count >= kLeavesForFingers)) {
    fingers_.resize(kFingers);
  }
  if (++oldest_finger_ >= fingers_.size()) oldest_finger_ = 0;
  finger_ = &fingers_[oldest_finger_];
  finger_->leaf = nullptr;
  return *finger_;
}

void Sequence::drop_fingers() {
  for (Finger& finger : fingers_) finger.leaf = nullptr;
}

[[gnu::noinline]] Page* Sequence::descend(Target& target, const Missing* missing) {
  Finger& finger = take_finger();
  finger.low = 0;
  finger.high = UINT64_MAX;
  finger.low_level = finger.high_level = 0;
  finger.slot = Finger::kNoSlot;
  Page* page = root_.page != nullptr || missing == nullptr ? root_.page : root_page(target, *missing);
  for (unsigned level = root_level_; page != nullptr && level > 0; --level) {
    auto& inner = *static_cast<InnerPage*>(page);
    const size_t index = target.choose(inner);
    page = inner.page(index);
    if (level == 1) LeafPage::prefetch_front(page);
    finger.steps[level] = {&inner, index};
    if (index > 0) {
      finger.low = inner.separator_word(index);
      finger.low_level = static_cast<uint8_t>(level);
    }
    if (index + 1 < inner.count) {
      finger.high = inner.separator_word(index + 1);
      finger.high_level = static_cast<uint8_t>(level);
    }
    if (page == nullptr && missing != nullptr) page = child_page(inner, index, target, *missing);
  }
  return finger.leaf = static_cast<LeafPage*>(page);
}

inline Sequence::Finger* Sequence::finger_holding(const Place& place) {
  if (finger_->holds(place)) return finger_;
  for (Finger& finger : fingers_) {
    if (&finger != finger_ && finger.holds(place)) return finger_ = &finger;
  }
  return nullptr;
}

// For a rank in the first or the last leaf, which is nearly all that lists are used for. The rank becomes the slot.
Sequence::Finger* Sequence::finger_at_end(uint64_t& rank) {
  for (Finger& finger : fingers_) {
    if (finger.leaf == nullptr || (finger.low_level != 0 && finger.high_level != 0)) continue;
    const uint64_t first = finger.low_level == 0 ? 0 : count() - finger.leaf->count;
    if (rank - first >= finger.leaf->count) continue;
    rank -= first;
    return finger_ = &finger;
  }
  return nullptr;
}

Sequence::Finger* Sequence::finger_to(Target& target, Missing missing) {
  Page* const leaf = descend(target, &missing);
  if (leaf == nullptr) return nullptr;
  leaf->set(Page::kUsed);
  return finger_;
}

Sequence::Finger* Sequence::path_to(const Place& place, Missing missing) {
  if (Finger* const finger = finger_holding(place)) return finger;
  Target target{place};
  return finger_to(target, missing);
}

// It does not mark the leaf as used, which would wait for its memory.
void Sequence::approach(const Place& place) {
  Target target{place};
  if (finger_holding(place) == nullptr) descend(target, nullptr);
}

// ---- reading -------------------------------------------------------------------------------------------------------

Sequence::Answer Sequence::find(const Place& place, ElementView& out, Missing missing) {
  if (count() == 0) return Answer::kNo;
  Finger* const path = path_to(place, missing);
  if (path == nullptr) return Answer::kUnknown;
  const auto [slot, here] = path->find(place);
  if (!here) return Answer::kNo;
  path->leaf->read(slot, out);
  return Answer::kYes;
}

Sequence::Answer Sequence::seek(const Place& from, Cursor& out, Missing missing) {
  if (count() == 0) return Answer::kNo;
  Finger* const path = path_to(from, missing);
  if (path == nullptr) return Answer::kUnknown;
  const size_t slot = path->find(from).slot;
  Cursor cursor;
  put_cursor(cursor, *path, std::min<size_t>(slot, path->leaf->count - size_t{1}));
  if (slot == path->leaf->count) {
    if (const Answer answer = step(cursor, true, missing); answer != Answer::kYes) return answer;
  }
  out = cursor;
  return Answer::kYes;
}

Sequence::Answer Sequence::at(uint64_t rank, Cursor& out, Missing missing) {
  if (rank >= count()) return Answer::kNo;
  Target target{{}, true, rank};
  if (finger_at_end(target.rank) == nullptr && finger_to(target, missing) == nullptr) return Answer::kUnknown;
  finger_->slot = static_cast<uint16_t>(target.rank);
  put_cursor(out, *finger_, target.rank);
  return Answer::kYes;
}

const LeafPage* Sequence::prefetch(const Place& place) const {
  const Page* page = root_.page;
  for (unsigned level = root_level_; page != nullptr && level > 0; --level) {
    const auto& inner = *static_cast<const InnerPage*>(page);
    page = inner.page(inner.child_for(place));
  }
  LeafPage::prefetch_front(page);
  return static_cast<const LeafPage*>(page);
}

Sequence::Answer Sequence::rank(const Place& place, uint64_t& below, Missing missing) {
  below = 0;
  if (count() == 0) return Answer::kNo;
  Finger* const path = path_to(place, missing);
  if (path == nullptr) return Answer::kUnknown;
  const auto [slot, here] = path->find(place);
  below = rank_of(*path, root_level_, slot);
  return here ? Answer::kYes : Answer::kNo;
}

uint64_t Sequence::rank_of(const Path& path, unsigned root_level, size_t slot) {
  uint64_t rank = slot;
  for (unsigned level = 1; level <= root_level; ++level) {
    rank += path.steps[level].page->elements_before(path.steps[level].index);
  }
  return rank;
}

void Sequence::put_cursor(Cursor& cursor, const Path& path, size_t slot) const {
  for (unsigned level = 1; level <= root_level_; ++level) cursor.path_.steps[level] = path.steps[level];
  cursor.path_.leaf = path.leaf;
  cursor.root_level_ = root_level_;
  cursor.slot_ = slot;
}

Sequence::Answer Sequence::step(Cursor& cursor, bool forward, Missing missing) {
  CHECK(cursor.valid());
  if (forward ? cursor.slot_ + 1 < cursor.path_.leaf->count : cursor.slot_ > 0) {
    forward ? ++cursor.slot_ : --cursor.slot_;
    return Answer::kYes;
  }
  return enter_neighbour(cursor, forward, missing);
}

void Sequence::leave_leaf(const Path& path) {
  if (!store_.crowded() || path.leaf == finger_->leaf || store_.state(*path.leaf) != PageState::kClean) return;
  for (Finger& finger : fingers_) {
    if (finger.leaf == path.leaf) finger.leaf = nullptr;
  }
  const auto [parent, index] = path.steps[1];
  store_.evict(path.leaf);
  parent->set_page(index, nullptr);
}

// The cursor is about to load this leaf. The longer it has walked, the more of the following ones are read with it.
void Sequence::read_ahead(Cursor& cursor, const InnerPage& parent, size_t index, bool forward) {
  const uint32_t window = 8 * std::min(cursor.entered_leaves_, 4U);
  if (cursor.prefetched_leaves_ > 0 && --cursor.prefetched_leaves_ > 0) return;
  if (window == 0 || !store_.is_cold()) return;
  std::vector<uint64_t> numbers;
  for (; index < parent.count && numbers.size() < window; forward ? ++index : --index) {
    if (parent.page(index) == nullptr) numbers.push_back(parent.child(index).number);
  }
  if (store_.prefetch(numbers)) cursor.prefetched_leaves_ = static_cast<uint32_t>(numbers.size());
}

// Up to where there is another child in that direction, and down again along its edge.
[[gnu::noinline]] Sequence::Answer Sequence::enter_neighbour(Cursor& cursor, bool forward, Missing missing) {
  Path path = cursor.path_;
  unsigned level = 1;
  while (level <= root_level_ && path.steps[level].at_edge(forward)) ++level;
  if (level > root_level_) return Answer::kNo;
  path.steps[level].index += forward ? 1 : size_t{0} - 1;
  for (;; --level) {
    const auto [inner, index] = path.steps[level];
    const Target edge{{}, true, forward ? 0 : inner->child(index).elements - 1};
    const bool was_in_memory = inner->page(index) != nullptr;
    if (!was_in_memory && level == 1) read_ahead(cursor, *inner, index, forward);
    Page* const page = child_page(*inner, index, edge, missing);
    if (page == nullptr) return Answer::kUnknown;
    const size_t edge_index = forward ? 0 : page->count - size_t{1};
    if (level == 1) {
      page->set(Page::kUsed);
      path.leaf = static_cast<LeafPage*>(page);
      if (cursor.entered_leaves_ > 0) path.leaf->prefetch_elements();
      if (!keeps_found_leaves_ || cursor.loaded_leaf_ == cursor.path_.leaf) leave_leaf(cursor.path_);
      ++cursor.entered_leaves_;
      cursor.loaded_leaf_ = was_in_memory ? nullptr : page;
      put_cursor(cursor, path, edge_index);
      return Answer::kYes;
    }
    path.steps[level - 1] = {static_cast<InnerPage*>(page), edge_index};
  }
}

void Sequence::want(uint64_t first_rank, uint64_t last_rank, Missing missing) {
  last_rank = std::min(last_rank, count() == 0 ? 0 : count() - 1);
  if (missing.pages == nullptr || count() == 0 || first_rank > last_rank) return;
  Page* const root = root_page({{}, true, first_rank}, missing);
  if (root != nullptr && root_level_ > 0) want_below(*static_cast<InnerPage*>(root), first_rank, last_rank, missing);
}

void Sequence::want_below(InnerPage& page, uint64_t first, uint64_t last, Missing missing) {
  uint64_t begin = 0;  // rank below the page of the child's first element
  for (size_t i = 0; i < page.count && begin <= last && missing.pages->size() < missing.most; ++i) {
    const InnerPage::Child child = page.child(i);
    const uint64_t end = begin + child.elements;
    if (end > first) {
      const uint64_t first_below = first > begin ? first - begin : 0;
      if (child.page == nullptr) {
        note(child, page.level - 1u, {{}, true, first_below}, missing);
      } else if (page.level > 1) {
        want_below(*static_cast<InnerPage*>(child.page), first_below, last - begin, missing);
      }
    }
    begin = end;
  }
}

}  // namespace capstan::lmdb_store
