// A large collection: its elements in pages, of which any part may be in memory (sequence.h), by id. A sorted set
// also has them by score, and a hash lists the fields that expire by their deadline. Its key row (collection_form.h)
// names the roots.
//
// The shard's worker's; while a flush job has its pages, page_store.h says who may do what.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <memory>
#include <string>
#include <vector>

#include "lmdb-store/backend/cold_reads.h"
#include "lmdb-store/collections/collection_form.h"
#include "lmdb-store/collections/collection_join.h"
#include "lmdb-store/collections/page_store.h"
#include "lmdb-store/collections/sequence.h"

namespace capstan::lmdb_store {

// [generation, big-endian][page number, big-endian]: the key of a page's row in the table of element rows.
std::string page_row_key(uint64_t generation, uint64_t number);

// A collection's part of a flush job: its pages, then the key row, then what that does not name any more.
struct CollectionJob {
  size_t bucket = 0;  // of the key row
  uint64_t generation = 0;
  const PageJob* pages = nullptr;
  // What LMDB has; the job brings it up to date, however far it comes.
  bool named = false;         // a key row that names the generation
  uint64_t orphans_from = 0;  // not 0: perhaps pages from this number on that a crash left behind
};

// The size of a collection's elements. It is not stored, so a collection from LMDB has to be measured once. Changes to
// the part that is measured keep it exact.
struct CollectionSize {
  uint64_t bytes = 0;
  bool complete = false;
  std::unique_ptr<std::string> next_id;  // the first element that is not measured; nullptr before the start

  bool in_progress() const { return next_id != nullptr; }
};

// The memory that an element takes in its pages, with its slot and its version.
inline uint64_t element_size(ElementKind kind, std::string_view id, std::string_view value) {
  constexpr uint64_t kOverheadBytes = 24;
  const uint64_t bytes = id.size() + value.size() + kOverheadBytes;
  return kind == ElementKind::kScore ? 2 * bytes : bytes;
}

class Collection final : public Elements {
 public:
  // An empty one, dirty. bucket: of the key row (dirty_set.h). The store outlives it.
  Collection(Store& store, ElementKind kind, uint64_t generation, size_t bucket);
  // As a key row in LMDB says.
  Collection(Store& store, const CollectionForm& form, size_t bucket);

  uint64_t generation() const { return generation_; }
  size_t bucket() const { return bucket_; }
  Sequence& by_id() { return by_id_; }
  // Of a sorted set.
  Sequence& by_score() { return *index_; }
  // Puts into the form where the pages lie now.
  void describe(CollectionForm& form) const;

  bool find(std::string_view id, ElementView& out) override;
  void put(const ElementView& element, const ElementView* old) override;
  void erase(const ElementView& old) override;
  void visit(absl::FunctionRef<void(const ElementView&)> f) override;
  void walk(uint64_t rank, bool backwards, Visitor f) override;
  void walk_from(const Place& place, Visitor f) override { visit_from(place, f); }
  uint64_t rank(const Place& place) override;
  void scan(uint64_t word, Visitor f) override { visit_from({word, {}}, f); }
  // Reads all members once if the collection was loaded with contested scores.
  void contested_members(std::vector<std::string>& out) override;
  FieldDeadlines deadlines() override;
  uint64_t count_expired(int64_t now_ms) override;
  void visit_expired(int64_t now_ms, IdVisitor f) override;
  // In the order of place_by_id(), from the first at or behind that place on.
  void visit_from(const Place& place, Visitor f);

  // --- these load pages only from the page cache, and note the others
  // What find() reads.
  void want(std::string_view id, Missing missing);
  // What the join of this effect reads, in all trees.
  void want_for_join(const ElementEffect& effect, Missing missing);
  // The rows of these pages, each once.
  ColdData cold_data(std::span<const MissingPage> missing) const;

  CollectionSize& size() { return size_; }
  // Adds further elements to size(), until it is complete or they have used up `budget` bytes.
  void measure(uint64_t& budget);

  // With what it takes itself: many have but one small page.
  uint64_t memory_bytes() const {
    return sizeof(Collection) + by_id_.finger_bytes() + (index_ ? sizeof(Sequence) + index_->finger_bytes() : 0) +
           pages_.memory_bytes() + contested_.capacity() * sizeof(std::string);
  }
  void set_most_bytes(uint64_t bytes) { pages_.set_most_bytes(bytes); }
  uint64_t dirty_bytes() const { return pages_.dirty_bytes(); }
  size_t replaced_pages() const { return pages_.replaced_pages(); }
  bool dirty() const { return pages_.dirty(); }
  // Looks at so many pages, and frees those that are clean and were not used since it last came by.
  void evict(size_t pages);
  // Nothing of it is in memory that would be lost.
  bool idle() const;
  // For a collection that no key row names any more: frees so many pages; true while there are more. Nothing but this
  // and finish_flush() may be called from then on.
  bool drop(size_t pages);

  CollectionJob begin_flush();
  bool flushing() const { return flushing_; }
  // As PageStore's.
  bool finish_flush(const CollectionJob& job, bool succeeded, size_t pages);

 private:
  class Pages final : public PageStore {
   public:
    Pages(Store& store, uint64_t generation) : store_(store), generation_(generation) {}
    Page* load(const PageRef& ref, bool at_once) override;
    bool is_cold() const override { return !store_.cache().is_warm(); }
    bool prefetch(std::span<const uint64_t> numbers) override;

   private:
    Store& store_;
    const uint64_t generation_;
  };

  Place place_of(std::string_view id) const { return place_by_id(kind_, id); }
  bool is_measured(const Place& place) const {
    return size_.complete || (size_.in_progress() && place < place_of(*size_.next_id));
  }
  // In the order of lists and sorted sets.
  Sequence& ordered() { return is_sorted_set() ? *index_ : by_id_; }
  bool is_sorted_set() const { return kind_ == ElementKind::kScore; }
  void index_deadline(std::string_view id, int64_t before_ms, int64_t after_ms);
  // Gives an element of a page its whole id. In place: a copy of views just written stalls the processor.
  void complete(ElementView& element);

  const ElementKind kind_;
  const uint64_t generation_;
  const size_t bucket_;
  Pages pages_;
  Sequence by_id_;
  std::unique_ptr<Sequence> index_;  // by score, or by deadline; a hash gets it with its first deadline
  CollectionSize size_;
  bool named_;
  uint64_t orphans_from_ = 0;
  bool flushing_ = false;
  absl::flat_hash_set<std::string> contested_;  // members with a contested score
  bool contested_complete_ = true;
  std::string id_;                    // the buffer for a position that is put together
  double score_ = 0;                  // of what find() found last
  char score_bytes_[sizeof(double)];  // of what walk() shows
};

}  // namespace capstan::lmdb_store
