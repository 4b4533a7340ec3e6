// The elements of a small collection during many changes. InlineElements searches and moves all of them for each
// change. This indexes them once, appends what is put, and restores their order in pack().
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "lmdb-store/collections/inline_elements.h"

namespace capstan::lmdb_store {

class InlineBatch final : public Elements {
 public:
  // For fewer changes, the index costs more than it saves.
  static constexpr size_t kMinChanges = 16;

  // At most `puts` elements may be put.
  InlineBatch(CollectionForm& form, size_t puts);

  // Brings form.elements up to date. It then views this object.
  void pack();

  bool find(std::string_view id, ElementView& out) override;
  void put(const ElementView& element, const ElementView* old) override;
  void erase(const ElementView& old) override;
  void visit(absl::FunctionRef<void(const ElementView&)> f) override { packed().visit(f); }
  void walk(uint64_t rank, bool backwards, Visitor f) override { packed().walk(rank, backwards, f); }
  uint64_t rank(const Place& place) override { return packed().rank(place); }
  void scan(uint64_t word, Visitor f) override { packed().scan(word, f); }

 private:
  struct Entry {
    size_t offset = 0;  // in bytes_
    uint32_t hash = 0;  // of the id
    bool erased = false;
  };

  InlineElements packed();
  const char* bytes_of(const Entry& entry) const { return bytes_.data() + entry.offset; }
  void add_entry(std::string_view id, size_t offset);
  Place order_of(const Entry& entry) const;
  void append_packed(const Entry& entry) { packed_.append(bytes_of(entry), element_bytes(bytes_of(entry))); }

  CollectionForm& form_;
  std::string bytes_;            // the original elements, then all that were put
  std::vector<Entry> entries_;   // in the order in which they came
  std::vector<uint32_t> slots_;  // a hash table with linear probing: 1 + the index of an entry, or 0
  size_t count_ = 0;             // of the entries that are not erased
  size_t found_ = 0;             // the entry of the last find()
  bool is_packed_ = true;
  bool is_in_order_ = true;  // whether entries_ is known to have the order of the result
  std::string packed_;
};

}  // namespace capstan::lmdb_store
