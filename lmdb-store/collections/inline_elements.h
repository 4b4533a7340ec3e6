// The elements of a small collection, as they lie in its key row (FORMAT.md, "Collections"). They are few and short,
// so everything walks through them, as Redis' listpacks do.
#pragma once

#include <string>
#include <string_view>

#include "lmdb-store/collections/collection_join.h"

namespace capstan::lmdb_store {

class InlineElements : public Elements {
 public:
  // form.elements is theirs from the first change on: a view into this object.
  explicit InlineElements(CollectionForm& form) : form_(form) {}

  // Whether its bytes, from the disk, are elements, and as many as the form says.
  static bool valid(const CollectionForm& form);

  bool find(std::string_view id, ElementView& out) override;
  void put(const ElementView& element, const ElementView* old) override;
  void erase(const ElementView& old) override;
  void visit(absl::FunctionRef<void(const ElementView&)> f) override;
  void walk(uint64_t rank, bool backwards, Visitor f) override;
  uint64_t rank(const Place& place) override;
  void scan(uint64_t word, Visitor f) override;

 private:
  struct Bound {
    size_t offset = 0;
    uint64_t rank = 0;
  };

  // The first element that is not before the place. Precondition: is_sorted() holds for the place.
  Bound lower_bound(const Place& place) const;
  size_t insertion(const ElementView& element) const;
  Place place_of(const ElementView& element) const;
  void splice(size_t at, size_t old_bytes, const ElementView* by);

  CollectionForm& form_;
  std::string bytes_;
  size_t found_ = 0;  // where the last find() found it
};

}  // namespace capstan::lmdb_store
