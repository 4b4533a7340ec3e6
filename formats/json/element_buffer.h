// The elements of a document with one command's changes. The changes reach the write set only when the command has
// succeeded. All results stay valid as long as the buffer.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <memory_resource>
#include <vector>

#include "formats/json/edit_list.h"
#include "formats/json/element_source.h"
#include "formats/json/limits.h"
#include "quorum/model/number.h"

namespace capstan::json {

class ElementBuffer {
 public:
  struct Increment {
    std::string_view id;
    Number addend;
    std::string_view sum;
  };

  ElementBuffer(ElementSource& source, Budget& budget)
      : source_(source), budget_(budget), has_stored_edits_(source.may_have_edits()) {}

  std::string_view keep(std::string_view bytes);
  // It rises with every change.
  uint32_t generation() const { return generation_; }
  // Nullopt after a change.
  std::optional<DocumentVersion> version() const { return generation_ == 1 ? source_.version() : std::nullopt; }

  void expect_allocation(size_t bytes) { source_.expect_allocation(bytes); }

  // Returns nullptr if the element is missing.
  const Stored* find(std::string_view id);
  bool contains(std::string_view id);
  // Lists the elements that are no edits. Those without bytes need find().
  std::vector<const Stored*> top_level();

  // --- edits, in the order of their ids
  bool may_have_edits() const { return has_stored_edits_ || !created_.empty(); }
  // Returns the first edit with the prefix whose id is at least `from`, or nullptr.
  const Stored* next(std::string_view prefix, std::string_view from);
  // Reads all edits with the prefix at once, which also makes later calls faster.
  Edits all(std::string_view prefix);
  // Counts the ids in [from, to).
  uint64_t count(std::string_view from, std::string_view to);
  // The same, before the command's changes.
  uint64_t count_stored(std::string_view from, std::string_view to);
  // Precondition: more than `index` edits have the prefix.
  const Stored& at(std::string_view prefix, uint64_t index);

  // --- changes
  // The bytes must come from keep().
  void put(std::string_view id, std::string_view bytes);
  // Changes a number so that it adds up with concurrent increments. `sum` is the new text.
  void add(std::string_view id, const Number& addend, std::string_view sum);
  // Replaces the bytes of an element without siblings, so that any concurrent write of it wins.
  void amend(std::string_view id, std::string_view bytes);
  void erase(std::string_view id);
  void erase_edits(std::string_view prefix);
  void erase_everything();

  // --- the outcome; a command either puts, amends or increments an element
  void for_each_put(absl::FunctionRef<void(const Stored&)> visit) const;
  void for_each_amendment(absl::FunctionRef<void(const Stored&)> visit) const;
  void for_each_increment(absl::FunctionRef<void(const Increment&)> visit) const;
  const absl::btree_set<std::string_view>& removals() const { return removed_; }

 private:
  struct Entry {
    const Stored* element = nullptr;
    bool is_put = false;
    bool is_amended = false;
  };

  Stored* allocate(const Stored& element);
  const Stored* copy(const Stored& element);
  const Stored* complete(const Stored* copied) { return copied->bytes.empty() ? find(copied->id) : copied; }
  void load(std::string_view prefix);
  bool is_loaded(std::string_view id) const;
  void note_loaded(std::string_view prefix);
  Entry& set(std::string_view id, std::string_view bytes);

  ElementSource& source_;
  Budget& budget_;
  const bool has_stored_edits_;
  uint32_t generation_ = 1;
  char first_block_[2048];
  std::pmr::monotonic_buffer_resource memory_{first_block_, sizeof first_block_};
  absl::btree_map<std::string_view, Entry> entries_;  // the changed, the loaded and the large elements
  absl::btree_set<std::string_view> loaded_;          // prefixes, of which none begins with another
  absl::btree_set<std::string_view> created_;         // edits that the source lacks
  absl::btree_set<std::string_view> removed_;         // elements that the source has
  std::vector<Increment> increments_;
};

}  // namespace capstan::json
