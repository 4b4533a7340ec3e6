#include "lmdb-store/keyspace/prefetcher.h"

#include <utility>

#include "lmdb-store/collections/collection.h"

namespace capstan::lmdb_store {

void Prefetcher::run() {
  const std::span<Key> keys(keys_.data(), std::exchange(size_, 0));
  const bool has_elements = std::exchange(has_elements_, false);
  if (keys.size() < 2) return;
  for (const Key& key : keys) key.keyspace->rows().key_rows().prefetch_entry(key.hash);
  for (Key& key : keys) key.row = key.keyspace->rows().key_rows().prefetch_row(key.hash);
  for (const Key& key : keys) {
    if (!key.writes || key.row == nullptr) continue;
    const uint64_t sort_key = key.row->sort_key;
    key.keyspace->slots().prefetch(sort_key_database(sort_key), sort_key_slot(sort_key));
    if (!key.row->has(TableRow::kDirty)) key.keyspace->rows().dirty().prefetch(DirtySet::bucket_of(sort_key));
  }
  if (has_elements) prefetch_elements(keys);
}

void Prefetcher::prefetch_elements(std::span<const Key> keys) {
  absl::InlinedVector<std::pair<const LeafPage*, Place>, kBatch> leaves;
  const TableRow* row = nullptr;
  CollectionForm form;
  Collection* large = nullptr;
  for (const Key& key : keys) {
    if (key.element.empty()) continue;
    if (key.row != row) {  // consecutive commands often have the same key
      row = key.row;
      const bool pages = row != nullptr && parse_collection_form(row->payload(), form) && form.large;
      large = pages && !ordered_by_id(form.kind) ? key.keyspace->collections().cached(form.generation) : nullptr;
    }
    if (large == nullptr) continue;
    const Place place = place_by_id(form.kind, key.element);
    if (const LeafPage* const leaf = large->by_id().prefetch(place)) leaves.emplace_back(leaf, place);
  }
  for (const auto& [leaf, place] : leaves) leaf->prefetch_element(place);
}

}  // namespace capstan::lmdb_store
