#include "lmdb-store/keyspace/read_ahead.h"

#include <algorithm>

#include "base/hash.h"
#include "lmdb-store/rows/outline_form.h"

namespace capstan::lmdb_store {
namespace {

// A collection's elements below a page, from a rank on.
struct Subtree {
  uint64_t generation;
  PageRef page;
  uint64_t rank;
  uint64_t count;
};

// Runs on a thread of the pool. Rows may be missing, because a flush can have erased them.
class StepReader {
 public:
  StepReader(ReadView& view, StepLimits limits) : view_(view), left_(limits) {}

  void read_ranges(std::span<const SortKeyRange> ranges) {
    const auto cursor = view_.cursor(Table::kKeys);
    const auto start = [](const SortKeyRange& range) { return word_prefix(range.first); };
    for_each_prefetched(Table::kKeys, ranges, start, [&](const SortKeyRange& range, const std::string& first) {
      for (bool more = cursor->seek(first); more; more = cursor->next()) {
        const Result<StoredRow> row = decode_row(cursor->key(), cursor->value());
        if (!row || row->word > range.last || left_.keys == 0 || left_.bytes == 0) return;
        add_key(*row);
      }
    });
    read_values();
  }

  void read_subtrees(std::span<const Subtree> trees) {
    constexpr uint64_t kElementOverhead = 20;  // the walks count only ids and values
    const auto row_key = [](const Subtree& tree) { return page_row_key(tree.generation, tree.page.number); };
    for_each_prefetched(Table::kElements, trees, row_key, [&](const Subtree& tree, const std::string& key) {
      const std::string_view bytes = view_.get(Table::kElements, key).value_or("");
      if (tree.page.level > 0) return read_subtrees(children_of(tree, bytes));
      spend(bytes.size() - std::min(tree.page.elements * kElementOverhead, bytes.size() * 3 / 4));
    });
  }

 private:
  static constexpr size_t kGroup = 32;

  template <typename Item, typename KeyOf, typename Visit>
  void for_each_prefetched(Table table, std::span<const Item> items, KeyOf key_of, Visit visit) {
    std::vector<std::string> keys;
    for (size_t i = 0; i < items.size() && left_.bytes > 0; ++i) {
      if (i % kGroup == 0) {
        keys.clear();
        for (const Item& item : items.subspan(i, std::min(kGroup, items.size() - i))) keys.push_back(key_of(item));
        view_.prefetch(table, keys);
      }
      visit(items[i], keys[i % kGroup]);
    }
  }

  static std::vector<Subtree> children_of(Subtree tree, std::string_view bytes) {
    const Result<Page*> decoded = decode_page(tree.page, bytes);
    if (!decoded) return {};
    const std::unique_ptr<Page, decltype(&Page::free)> page(*decoded, &Page::free);
    std::vector<Subtree> children;
    for (size_t i = 0; i < page->count && tree.count > 0; ++i) {
      const InnerPage::Child child = static_cast<const InnerPage&>(*page).child(i);
      if (tree.rank < child.elements) {
        const PageRef below{child.number, static_cast<uint8_t>(tree.page.level - 1), tree.page.form, child.elements};
        children.push_back({tree.generation, below, tree.rank, tree.count});
        tree.count -= std::min(tree.count, child.elements - tree.rank);
      }
      tree.rank -= std::min(tree.rank, child.elements);
    }
    return children;
  }

  void add_key(const StoredRow& row) {
    --left_.keys;
    uint64_t bytes = row.id.size() + row.payload.size();
    if (CollectionForm form; left_.elements > 0 && parse_collection_form(row.payload, form) && form.large) {
      const PageRef root{form.by_id.page, form.by_id.level, LeafForm::kElements, form.count};
      roots_.push_back({form.generation, root, 0, left_.elements});
    } else if (const auto rows = left_.elements == StepLimits::kWholeValues ? string_rows(row.payload) : std::nullopt) {
      for (uint32_t i = 0; i * kChunkBytes < rows->base_size; ++i)
        chunks_.push_back(chunk_row_key(rows->generation, i));
      bytes += rows->base_size;
    }
    spend(bytes);
    if (roots_.size() == kGroup) read_values();
  }

  void read_values() {
    view_.prefetch(Table::kElements, chunks_);
    for (const std::string& key : std::exchange(chunks_, {})) view_.get(Table::kElements, key);  // and its checksum
    // Pages have a budget of their own, because the keys after their collections have been counted already.
    const uint64_t for_keys = std::exchange(left_.bytes, for_pages_);
    read_subtrees(std::exchange(roots_, {}));
    for_pages_ = left_.bytes;
    left_.bytes = std::min(for_keys, for_pages_);
  }

  void spend(uint64_t bytes) { left_.bytes -= std::min(left_.bytes, bytes); }

  ReadView& view_;
  StepLimits left_;
  uint64_t for_pages_ = left_.bytes;
  // Of the keys that were visited; they are read in groups.
  std::vector<Subtree> roots_;
  std::vector<std::string> chunks_;
};

// The walks count their bytes in other encodings.
uint64_t with_margin(uint64_t bytes) { return bytes + bytes / 2; }

void add_missing_pages(std::span<const MissingPage> missing, uint64_t generation, StepLimits limits,
                       WantedRows& wanted) {
  if (missing.empty()) return;
  std::vector<Subtree> trees;
  for (const MissingPage& each : missing) trees.push_back({generation, each.page, each.rank, limits.elements});
  wanted.emplace_back().read_ahead = [=](ReadView& view) { StepReader(view, limits).read_subtrees(trees); };
}

}  // namespace

WantedRows read_ahead_ranges(Keyspace& keyspace, std::vector<SortKeyRange> ranges, StepLimits limits) {
  if (keyspace.rows().reads_file_at_once() || ranges.empty()) return {};
  limits.bytes = with_margin(limits.bytes);
  const auto job = [limits, all = std::move(ranges)](ReadView& view) { StepReader(view, limits).read_ranges(all); };
  return {WantedRow{.read_ahead = job, .is_background = limits.elements == StepLimits::kWholeValues}};
}

WantedRows read_ahead_scan(Keyspace& keyspace, Database database, uint64_t position, StepLimits limits) {
  const SortKeyRange rest{first_sort_key_at(database, position), SortKeyRange::of_database(database).last};
  WantedRows wanted = read_ahead_ranges(keyspace, {rest}, limits);
  // A few keys are too short a walk for the cursor to read ahead for the next step.
  constexpr uint64_t kShortWalkKeys = 128;
  if (wanted.empty() || limits.keys == 1 || limits.keys >= kShortWalkKeys) return wanted;
  wanted.emplace_back().read_ahead = [rest](ReadView& view) {
    const auto cursor = view.cursor(Table::kKeys);
    bool more = cursor->seek(word_prefix(rest.first));
    for (uint64_t i = 0; more && i < kShortWalkKeys && view.disk_cost() < kShortWalkKeys / 4; ++i)
      more = cursor->next();
  };
  return wanted;
}

void read_ahead_part(Keyspace& keyspace, Database database, std::string_view key, std::string_view behind,
                     uint64_t bytes, WantedRows& wanted) try {
  constexpr uint64_t kMinBytesPerPage = 512;
  if (keyspace.rows().reads_file_at_once()) return;
  const TableRow* const row = keyspace.rows().find(database, key, hash64(key), true).row;
  CollectionForm form;
  if (row == nullptr || !parse_collection_form(row->payload(), form) || !form.large) return;
  Sequence& sequence = keyspace.collections().pages(form, row->sort_key).by_id();
  uint64_t rank = 0;
  sequence.rank(place_by_id(form.kind, behind), rank, {});
  std::vector<MissingPage> missing;
  sequence.want(rank, rank + bytes, {&missing, bytes / kMinBytesPerPage + 1});
  add_missing_pages(missing, form.generation, {.bytes = with_margin(bytes), .elements = bytes}, wanted);
} catch (const DamagedData&) {
  // The step itself reports it.
}

WantedRows read_ahead_elements(Collection& collection, const CollectionForm& form, uint64_t rank, uint64_t count) {
  Sequence& sequence = form.ordered_by_score() ? collection.by_score() : collection.by_id();
  std::vector<MissingPage> missing;
  if (sequence.in_memory()) {
    sequence.want(rank, rank + count - 1, {&missing, SIZE_MAX});
  } else {
    const Sequence::Root root = sequence.root();
    const LeafForm leaves = form.ordered_by_score() ? LeafForm::kPlaces : LeafForm::kElements;
    missing.push_back({{root.number, root.level, leaves, root.elements}, true, rank, 0, {}});
  }
  WantedRows wanted;
  add_missing_pages(missing, form.generation, {.elements = count}, wanted);
  return wanted;
}

}  // namespace capstan::lmdb_store
