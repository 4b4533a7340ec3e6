// Builds a record's net effect while commands are evaluated one after the other (model: "at most one clear per
// database, then at most one remove(key) per key, then at most one mutation per element"). Reused from command to
// command: after the first ones it allocates nothing for a command that touches few keys.
//
// Views (keys, ids, values) must stay valid until the record is encoded and joined; what only lives shorter goes
// through keep(), which copies it into the builder's arena.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <deque>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "quorum/model/element_index.h"
#include "quorum/model/record.h"

namespace capstan {

class Effects {
 public:
  void clear(Database database);
  void remove(Database database, std::string_view key);
  // Later effects on the same element replace or extend earlier ones: put after anything is that put; an amend of what
  // this record put itself changes the put's value; add after add sums; splice after splice stays one splice where both
  // touch or overlap; an expire joins any put or amend. Remove of an element that this record put: a remove.
  // Precondition: an amend passes may_amend(); the effect is not one that find() returned, which may move meanwhile. A
  // put or remove with `over` adds to what the record has removed so far. Such a put also replaces the record's own put
  // or amend of the element. Returns whether the record had put or amended the element before.
  bool element(Database database, std::string_view key, const ElementEffect& effect);
  // Makes room for so many further elements of a key that has an effect.
  void expect_elements(Database database, std::string_view key, size_t count) {
    if (count > 1) reserve_elements(database, key, count);
  }
  // Whether element() can combine this amendment with the record's earlier effect on the element. It cannot combine
  // different kinds of amendment, different anchors, or additions whose sum would give another result: floats in log R,
  // which rounds after each, and integers that overflow. A splice must also end within kMaxValueBytes.
  // Precondition: record().dot is set.
  bool may_amend(Database database, std::string_view key, const ElementEffect& amend) const;
  // Whether may_amend() would accept this add or splice after an assign() of the element.
  bool may_assign(Database database, std::string_view key, const ElementEffect& amend) const;
  // Replaces the record's add or splices of the element by an assignment of their result: `value`, the anchor version's
  // own value without contributions. Precondition: may_assign().
  void assign(Database database, std::string_view key, const ElementEffect& amend, std::string_view value);
  // What this record does to that element so far; nullptr if nothing. Valid until the next change.
  const ElementEffect* find(Database database, std::string_view key, ElementKind kind, std::string_view id) const;
  // What it does to that key so far (removal and elements); nullptr if nothing but perhaps a clear of its database.
  const KeyEffect* find(Database database, std::string_view key) const;
  bool clears(Database database) const;

  // A copy that lives until reset().
  std::string_view keep(std::string_view bytes);
  // For freeing the copies that are made from now on, when nothing views them any more.
  struct KeptMark {
    size_t blocks = 0;
    size_t large = 0;
    size_t large_bytes = 0;
    char* at = nullptr;
    size_t left = 0;
  };
  // About the size of all copies.
  size_t kept_bytes() const { return kept_.bytes(); }
  KeptMark kept_mark() const { return kept_.mark(); }
  void free_kept_since(const KeptMark& mark) { kept_.free_since(mark); }
  // Copies every key, id and value that is still borrowed, so that the effects can outlive the commands' arguments.
  void own_bytes();
  // Takes back everything that the record does to the keys that match, from that position in record().keys on. It
  // spends no time on the earlier keys.
  void forget(size_t first, absl::FunctionRef<bool(const KeyEffect&)> matches);
  // Takes the elements out of the keys that match. The caller must give each of those keys one again.
  std::vector<KeyEffect> take_elements(absl::FunctionRef<bool(const KeyEffect&)> matches);
  // Nothing may read or change these elements afterwards, because find() does not see them.
  void add_packed(Database database, std::string_view name, PackedElements packed) {
    key(database, name).packed = packed;
  }
  // Gives the record another dot. References to the record's own versions follow.
  void move_to(Dot dot);

  bool empty() const { return !record_.has_effect(); }
  // The record under construction: the effects are in normal form; dot, hlc and context are the caller's to set, the
  // dot before the first amend.
  Record& record() { return record_; }
  const Record& record() const { return record_; }
  void reset();

  // Call it before each command. If a list of keys or elements then grows large, it takes room for one entry per
  // argument at once. Doubling would hold the list twice.
  void expect_arguments(size_t count) { expected_arguments_ = count; }
  // An estimate, without the bytes that it borrows.
  size_t memory_bytes() const;
  // Whether the effects, or copies of their values, may take so much memory that it should not wait for reset().
  bool is_large() const { return estimated_bytes() >= kMaxKeptBytes; }
  size_t estimated_bytes() const { return added_bytes_ + record_.keys.size() * sizeof(KeyEffect); }
  // Frees the keys' effects and the kept bytes. The record's head stays.
  void drop_keys();

 private:
  // Up to here, looking through all is faster than an index; beyond, the maps hold every key, and every element of a
  // key that has more.
  static constexpr size_t kScanned = 16;
  static constexpr size_t kMaxKeptBytes = 1 << 20;

  KeyEffect& key(Database database, std::string_view key);
  ptrdiff_t key_index(Database database, std::string_view key) const;
  ptrdiff_t element_index(size_t key, ElementKind kind, std::string_view id) const;
  void reserve_elements(Database database, std::string_view key, size_t count);
  void rebuild_indexes();
  void index_key(size_t key);
  void index_elements(size_t key);
  void unindex_elements(size_t key);
  void drop_elements(size_t key);
  template <typename List>
  void grow_once(List& list) const;
  void extend(ElementEffect& earlier, const ElementEffect& effect);
  void extend_by_dot(ElementEffect& earlier, const ElementEffect& effect) const;
  bool extends(const ElementEffect& earlier, const ElementEffect& amend) const;
  std::string& own_value(ElementEffect& effect);

  // Bytes that stay where they are until reset(); a block of them keeps its memory from record to record.
  class Arena {
   public:
    std::string_view add(std::string_view bytes);
    void reset();
    size_t bytes() const { return blocks_.size() * kBlockBytes + large_bytes_; }
    KeptMark mark() const { return {blocks_.size(), large_.size(), large_bytes_, at_, left_}; }
    void free_since(const KeptMark& mark);
    // Returns the memory that it owns, sorted by address.
    std::vector<std::string_view> ranges() const;

   private:
    static constexpr size_t kBlockBytes = 4096;

    std::vector<std::unique_ptr<char[]>> blocks_;  // all but the first are given back
    // With their sizes; one for each run of bytes that would waste a block.
    std::vector<std::pair<std::unique_ptr<char[]>, size_t>> large_;
    size_t large_bytes_ = 0;
    char* at_ = nullptr;  // in the last block
    size_t left_ = 0;
  };

  Record record_;
  size_t expected_arguments_ = 0;
  size_t added_elements_ = 0;
  size_t added_bytes_ = 0;  // of all elements that were passed in, with their values
  absl::flat_hash_map<std::pair<Database, std::string_view>, size_t> keys_;
  ElementIndex elements_;
  Arena kept_;
  std::deque<std::string> amended_;  // values that only this record's effects view, and that may change in place
};

}  // namespace capstan
