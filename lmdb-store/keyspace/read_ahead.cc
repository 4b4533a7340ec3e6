#include "lmdb-store/keyspace/read_ahead.h"

#include <algorithm>

namespace capstan::lmdb_store {
namespace {

// Reads the pages of `count` elements from a rank below this page on. A flush may have erased them meanwhile.
void read_subtree(ReadView& view, uint64_t generation, const PageRef& ref, uint64_t rank, uint64_t count) {
  const auto bytes = view.get(Table::kElements, page_row_key(generation, ref.number));
  const Result<Page*> decoded = decode_page(ref, bytes.value_or(""));
  if (!decoded) return;
  const std::unique_ptr<Page, decltype(&Page::free)> page(*decoded, &Page::free);
  for (size_t i = 0; ref.level > 0 && i < page->count && count > 0; ++i) {
    const InnerPage::Child child = static_cast<const InnerPage&>(*page).child(i);
    if (rank < child.elements) {
      const PageRef below{child.number, static_cast<uint8_t>(ref.level - 1), ref.form, child.elements};
      read_subtree(view, generation, below, rank, count);
      count -= std::min(count, child.elements - rank);
    }
    rank -= std::min(rank, child.elements);
  }
}

}  // namespace

// The cursor reads each value to verify its checksum.
ReadAhead read_ahead_keys(Database database, uint64_t position, uint64_t count) {
  return [=](ReadView& view) {
    char key[8];
    store_be64(key, first_sort_key_at(database, position));
    const auto cursor = view.cursor(Table::kKeys);
    bool valid = cursor->seek({key, sizeof key});
    for (uint64_t left = count; valid && left > 0 && cursor->key()[0] == key[0]; --left) valid = cursor->next();
  };
}

ReadAhead read_ahead_elements(Collection& collection, const CollectionForm& form, uint64_t rank, uint64_t count) {
  Sequence& sequence = form.ordered_by_score() ? collection.by_score() : collection.by_id();
  std::vector<MissingPage> missing;
  if (sequence.in_memory()) {
    sequence.want(rank, rank + count - 1, {&missing, SIZE_MAX});
  } else {
    const Sequence::Root root = sequence.root();
    const LeafForm leaves = form.ordered_by_score() ? LeafForm::kPlaces : LeafForm::kElements;
    missing.push_back({{root.number, root.level, leaves, root.elements}, true, rank, 0, {}});
  }
  if (missing.empty()) return {};
  return [pages = std::move(missing), generation = form.generation, count](ReadView& view) {
    for (const MissingPage& one : pages) read_subtree(view, generation, one.page, one.rank, count);
  };
}

}  // namespace capstan::lmdb_store
