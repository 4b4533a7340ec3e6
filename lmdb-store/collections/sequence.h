// The elements of a key in one order, as a counted B+-tree of pages (Bayer, McCreight 1972; counts in inner pages as in
// order-statistic trees, CLRS 14.1): leaves hold elements, inner pages separators and the number of elements below each
// child. Any part of it may be missing in memory.
//
// The shard's worker's. A flush job reads pages of it meanwhile; PageStore, the port behind it, keeps that apart.
#pragma once

#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <optional>
#include <string>

#include "lmdb-store/collections/inner_page.h"
#include "lmdb-store/collections/page_store.h"

namespace capstan::lmdb_store {

class Sequence {
  // The inner pages from the root to a leaf, each with the child taken.
  struct Path {
    struct Step {
      InnerPage* page;
      size_t index;
      bool at_edge(bool last) const { return index == (last ? page->count - size_t{1} : 0); }
    };
    Step steps[InnerPage::kMaxLevel + 1];  // by level; from 1 to the root's
    LeafPage* leaf = nullptr;
  };

 public:
  enum class Answer : uint8_t {
    kYes,
    kNo,
    kUnknown,  // pages are missing; the first of them was noted
  };

  // What a key row says of the tree; number 0: it is empty.
  struct Root {
    uint8_t level = 0;
    uint64_t number = 0;
    uint64_t elements = 0;
  };

  // Stands on an element. Void after any change of the sequence, and after evict(). One cursor moves at a time: it may
  // free the pages that it leaves (PageStore::set_most_bytes()).
  class Cursor {
   public:
    bool valid() const { return path_.leaf != nullptr; }
    // Precondition of these: valid(). The views hold until the cursor moves.
    ElementView element() const { return path_.leaf->element(slot_); }
    void read(ElementView& out) const { path_.leaf->read(slot_, out); }
    // Added up from the counts at each call; who walks on counts himself.
    uint64_t rank() const { return rank_of(path_, root_level_, slot_); }

   private:
    friend class Sequence;
    Path path_;
    unsigned root_level_ = 0;
    size_t slot_ = 0;
    const Page* loaded_leaf_ = nullptr;  // the leaf, if moving there has read it from disk
    uint32_t entered_leaves_ = 0;
    uint32_t prefetched_leaves_ = 0;  // that it has not reached yet
  };

  Sequence(PageStore& store, LeafForm form) : Sequence(store, form, Root()) {}
  Sequence(PageStore& store, LeafForm form, const Root& root);
  // From now on, a cursor frees only leaves that it has read itself. So views from find() outlast a walk.
  void keep_found_leaves() { keeps_found_leaves_ = true; }
  // Frees its pages. Those of a job that is under way are the store's.
  ~Sequence();
  Sequence(const Sequence&) = delete;
  Sequence& operator=(const Sequence&) = delete;

  // For the key row. The numbers hold until the next change.
  Root root() const { return {root_level_, root_.number, root_.elements}; }
  uint64_t count() const { return root_.elements; }

  // --- reading. kUnknown only with a list of missing pages; what is behind `out` is then as it was.
  Answer find(const Place& place, ElementView& out, Missing missing);
  // The first element at or behind the place; kNo: there is none.
  Answer seek(const Place& from, Cursor& out, Missing missing);
  // The element of that rank, from 0; kNo: there are not so many.
  Answer at(uint64_t rank, Cursor& out, Missing missing);
  // The leaf in which the place is, on its way into the processor's caches; nullptr if it is not in memory.
  const LeafPage* prefetch(const Place& place) const;
  // For a place that is about to be used: prefetches its leaf if that is in memory, and saves the next descent.
  void approach(const Place& place);
  // How many elements stand before the place; kYes and kNo: whether one stands there.
  Answer rank(const Place& place, uint64_t& below, Missing missing);
  // kNo: there is none, and the cursor stays.
  Answer next(Cursor& cursor, Missing missing) { return step(cursor, true, missing); }
  Answer previous(Cursor& cursor, Missing missing) { return step(cursor, false, missing); }
  // Notes the pages that are missing of those ranks, for reading ahead.
  void want(uint64_t first_rank, uint64_t last_rank, Missing missing);

  // --- changing. Pages that are missing on the path are read on this thread. Nothing that is passed may be a view into
  // the sequence's own pages, but for erase().
  // Inserts or replaces; true: the place was free.
  bool put(const ElementView& element);
  // False: there is none.
  bool erase(const Place& place);
  // Call it right after erase(). If that took an element at an end of a leaf, returns the one that is there now.
  std::optional<Place> next_in_line() const;

  // --- memory
  // Frees clean pages that were not used since it last came by, from a hand on that goes round (CLOCK). Looks at so
  // many pages; returns how many it freed.
  size_t evict(size_t pages);
  // Frees so many pages, whatever their state, for a tree that nobody needs any more; true while there are more.
  // Nothing but this may be called from then on.
  bool drop(size_t pages);
  bool in_memory() const { return root_.page != nullptr; }
  // What it has allocated besides pages.
  size_t finger_bytes() const { return fingers_.size() > 1 ? fingers_.capacity() * sizeof(Finger) : 0; }

  struct Census {
    size_t leaves = 0;
    size_t inner_pages = 0;
    uint64_t leaf_bytes = 0;  // on disk
  };
  // Walks what is in memory and verifies counts, order, separators, sizes and states. For tests. kCorrupt: what is
  // wrong.
  Result<Census> check() const;

 private:
  // Where a descent goes: to a place, or to the element of a rank below the page that it has reached.
  struct Target {
    Place place;
    bool by_rank = false;
    uint64_t rank = 0;
    size_t choose(const InnerPage& page) { return by_rank ? page.child_at(rank) : page.child_for(place); }
  };
  // The path of a recent descent; unused if it has no leaf. A command finds an element and then changes it, and the
  // next command is often about a neighbour.
  struct Finger : Path {
    static constexpr uint16_t kNoSlot = UINT16_MAX;

    // The words of the separators around the leaf, and the levels that have them; level 0: the tree ends there.
    uint64_t low = 0;
    uint64_t high = 0;
    uint8_t low_level = 0;
    uint8_t high_level = 0;
    uint16_t slot = kNoSlot;  // the last one that was used; only a hint

    bool holds(const Place& place) const;
    // Precondition: holds(place).
    LeafPage::Found find(const Place& place);
  };
  // A queue is used at both ends, and a stream with a consumer group in up to six places. Small trees have one finger.
  static constexpr size_t kFingers = 6;
  static constexpr size_t kLeavesForFingers = 16;
  struct Hand;

  // sequence.cc
  // The page in that place of its parent, loaded if need be; nullptr: it is missing.
  Page* resident(const InnerPage::Child& child, unsigned level, const Target& target, Missing missing);
  Page* root_page(const Target& target, Missing missing);
  Page* child_page(InnerPage& parent, size_t index, const Target& target, Missing missing);
  void note(const InnerPage::Child& child, unsigned level, const Target& target, Missing missing) const;
  // Makes the oldest finger the current one, without a leaf.
  Finger& take_finger();
  void drop_fingers();
  // Moves a finger to the target's leaf, and returns that; nullptr: pages are missing. A target's rank becomes the
  // slot. Without `missing` it loads nothing.
  Page* descend(Target& target, const Missing* missing);
  // These make the finger that they return the current one. nullptr: there is none, or pages are missing.
  Finger* finger_holding(const Place& place);
  Finger* finger_at_end(uint64_t& rank);
  Finger* finger_to(Target& target, Missing missing);
  Finger* path_to(const Place& place, Missing missing);
  static uint64_t rank_of(const Path& path, unsigned root_level, size_t slot);
  void put_cursor(Cursor& cursor, const Path& path, size_t slot) const;
  Answer step(Cursor& cursor, bool forward, Missing missing);
  void read_ahead(Cursor& cursor, const InnerPage& parent, size_t index, bool forward);
  Answer enter_neighbour(Cursor& cursor, bool forward, Missing missing);
  void leave_leaf(const Path& path);
  void want_below(InnerPage& page, uint64_t first, uint64_t last, Missing missing);

  // sequence_change.cc
  void make_writable(Path& path);
  void set_page(Path& path, unsigned level, Page* page);
  void replace_leaf(Path& path, LeafPage* by);
  void add_elements(Path& path, int64_t difference);
  bool at_edge(const Path& path, unsigned level, bool last) const;
  size_t room_at_edge(const Path& path) const;
  bool try_put(const ElementView& element);
  bool make_room(Path& path, size_t slot, const ElementView& element);
  void renew_path(Path& path);
  void split(Path& path, size_t at, const ElementView& incoming, size_t room = 0);
  void insert_child(Path& path, unsigned level, const InnerPage::Child& child, const Place& separator);
  void split_inner(Path& path, unsigned level, const InnerPage::Child& child, const Place& separator);
  void raise_root(Path& path);
  void shrink(Path& path);
  bool join(InnerPage& parent, size_t left);
  void lower_root();

  // sequence_memory.cc
  bool sweep(InnerPage& page, bool on_hand, Hand& hand);
  bool drop_below(InnerPage& page, size_t& pages);
  Result<> check_page(const Page& page, const Place& low, const Place* high, bool parent_listed, Census& census) const;

  PageStore& store_;
  const LeafForm form_;
  InnerPage::Child root_;
  uint8_t root_level_ = 0;
  bool keeps_found_leaves_ = false;
  uint8_t oldest_finger_ = 0;
  absl::InlinedVector<Finger, 1> fingers_ = {Finger()};
  Finger* finger_ = fingers_.data();  // the one that was used last
  uint64_t hand_word_ = 0;
  std::string hand_id_;
};

}  // namespace capstan::lmdb_store
