#include "lmdb-store/keyspace/flush_merge.h"

#include <algorithm>

#include "base/hash.h"

namespace capstan::lmdb_store {
namespace {

// Erases its key if it has neither a row nor a page.
struct ElementRowChange {
  std::string key;
  const TableRow* row = nullptr;
  const Page* page = nullptr;
};

std::vector<ElementRowChange> sorted_element_changes(const FlushJob& job) {
  std::vector<ElementRowChange> changes;
  for (const DirtySet::Bucket& bucket : job.buckets) {
    for (const TableRow* const row : bucket.elements)
      changes.push_back({std::string(row->key()), row->absent() ? nullptr : row});
  }
  for (const CollectionJob& collection : job.collections) {
    for (const uint64_t number : collection.pages->obsolete)
      changes.push_back({page_row_key(collection.generation, number)});
    for (const Page* const page : collection.pages->pages)
      changes.push_back({page_row_key(collection.generation, page->number), nullptr, page});
  }
  // As in a flush in place, an erasure wins over a page with the same number.
  std::ranges::stable_sort(changes, {}, &ElementRowChange::key);
  changes.erase(std::unique(changes.begin(), changes.end(), [](auto& a, auto& b) { return a.key == b.key; }),
                changes.end());
  return changes;
}

}  // namespace

FlushMerge::FlushMerge(const FlushJob& job, const RowKeys& row_keys, StoreMerge& file)
    : job_(job), row_keys_(row_keys), file_(file) {
  CHECK(!job.clears());
  for (const LogId log : job.state.logs) logs_.add(log);
}

Result<> FlushMerge::run() try {
  Result<> done = merge_meta();
  if (done) done = merge_keys();
  if (done) done = merge_elements();
  if (done) done = merge_expiry();
  if (done) done = merge_slots();
  return done ? file_.install() : done;
} catch (const DamagedData& damage) {
  return damage.error();
}

Result<> FlushMerge::merge_meta() {
  const auto is_mark = [this](std::string_view key) {
    const std::optional<uint64_t> generation = marked_generation(key);
    if (generation) marked_.insert(*generation);
    return generation.has_value();
  };
  Result<> done = file_.merge(Table::kMeta, {.drops = is_mark});
  if (done) done = write_names(file_.batch(), job_.state);
  return done && job_.last ? write_state(file_.batch(), job_.state) : done;
}

Result<> FlushMerge::merge_keys() {
  for (const DirtySet::Bucket& bucket : job_.buckets) {
    const DirtySet::Rows sorted = in_stored_order(bucket.keys, row_keys_);
    rows_.insert(rows_.end(), sorted.begin(), sorted.end());
    key_bytes_ += bucket.bytes;
    for (const TableRow* const row : bucket.elements) key_bytes_ -= row->payload().size();
  }
  const auto get_key = [this](size_t number, std::string& key) {
    if (number + 1 < rows_.size()) rows_[number + 1]->prefetch();
    key = key_of(*rows_[number]).view();
  };
  return file_.merge(Table::kKeys, {rows_.size(), key_bytes_, get_key, std::bind_front(&FlushMerge::write_key, this)});
}

Result<> FlushMerge::write_key(size_t number, StoreMerge::OldValue old, WriteBatch& batch) {
  const TableRow& row = *rows_[number];
  if (!old && row.absent()) return {};
  const RowKey key = key_of(row);
  const uint64_t hash = hash64(row.key());
  const RowStanding before = old ? standing_of(row_payload(key, row.key(), *old), hash, logs_) : RowStanding{};
  note_change(static_cast<uint32_t>(number), before, standing_of(row.payload(), hash, logs_));
  ++rows_written_;
  if (row.absent()) return {};
  return put_row(batch, Table::kKeys, key, row.key(), row.payload());
}

void FlushMerge::note_change(uint32_t row, const RowStanding& before, const RowStanding& after) {
  const SlotKey slot = slot_key(sort_key_database(rows_[row]->sort_key), sort_key_slot(rows_[row]->sort_key));
  if (slot_changes_.empty() || slot_changes_.back().first != slot) slot_changes_.emplace_back(slot, SlotStatistic{});
  slot_changes_.back().second += slot_change(before, after);
  if (before.generation != after.generation) {
    if (before.generation != 0) forgotten_.insert(before.generation);
    if (after.pages) named_.insert(after.generation);
  }
  for (const int64_t at_ms : before.index_times()) {
    if (after.lacks_index_time(at_ms)) expiry_changes_.push_back({at_ms, row, false});
  }
  for (const int64_t at_ms : after.index_times()) {
    if (before.lacks_index_time(at_ms)) expiry_changes_.push_back({at_ms, row, true});
  }
}

Result<> FlushMerge::merge_elements() {
  const std::vector<ElementRowChange> changes = sorted_element_changes(job_);
  absl::flat_hash_map<uint64_t, std::string> first_orphans;
  for (const CollectionJob& each : job_.collections) {
    if (each.orphans_from != 0) first_orphans[each.generation] = page_row_key(each.generation, each.orphans_from);
  }
  const auto get_key = [&](size_t number, std::string& key) { key = changes[number].key; };
  const auto write = [&](size_t number, StoreMerge::OldValue, WriteBatch& batch) -> Result<> {
    const auto& [key, row, page] = changes[number];
    if ((row == nullptr && page == nullptr) || forgotten_.contains(load_be64(key.data()))) return {};
    if (row != nullptr) return batch.put(Table::kElements, key, row->payload());
    buffer_.clear();
    page->encode(buffer_);
    return batch.put(Table::kElements, key, buffer_);
  };
  const auto drops = [&](std::string_view key) {
    const uint64_t generation = load_be64(key.data());
    const auto orphan = first_orphans.find(generation);
    return marked_.contains(generation) || forgotten_.contains(generation) ||
           (orphan != first_orphans.end() && key >= orphan->second);
  };
  return file_.merge(Table::kElements, {changes.size(), job_.bytes - key_bytes_, get_key, write, drops});
}

Result<> FlushMerge::merge_expiry() {
  const auto entry_of = [this](const ExpiryChange& change) {
    return row_keys_.row_key(static_cast<uint64_t>(change.at_ms), key_of(*rows_[change.row]));
  };
  std::ranges::sort(expiry_changes_, [&](const ExpiryChange& a, const ExpiryChange& b) {
    if (a.at_ms != b.at_ms) return static_cast<uint64_t>(a.at_ms) < static_cast<uint64_t>(b.at_ms);
    return rows_[a.row]->sort_key != rows_[b.row]->sort_key ? a.row < b.row : entry_of(a).view() < entry_of(b).view();
  });
  // A key's two times may be equal.
  expiry_changes_.erase(std::unique(expiry_changes_.begin(), expiry_changes_.end()), expiry_changes_.end());
  const auto get_key = [&](size_t number, std::string& key) { key = entry_of(expiry_changes_[number]).view(); };
  const auto write = [&](size_t number, StoreMerge::OldValue, WriteBatch& batch) {
    const ExpiryChange& change = expiry_changes_[number];
    return change.adds ? put_row(batch, Table::kExpiry, entry_of(change), key_of(*rows_[change.row]), {}) : Result<>();
  };
  return file_.merge(Table::kExpiry, {expiry_changes_.size(), 0, get_key, write});
}

// The digests are not recomputed from the rows, because that would hide an outdated page from the scrub.
Result<> FlushMerge::merge_slots() {
  const auto get_key = [this](size_t number, std::string& key) { key = as_view(slot_changes_[number].first); };
  const auto write = [this](size_t number, StoreMerge::OldValue old, WriteBatch& batch) {
    return write_slot_change(batch, slot_changes_[number].first, old, slot_changes_[number].second);
  };
  return file_.merge(Table::kSlots, {slot_changes_.size(), 0, get_key, write});
}

}  // namespace capstan::lmdb_store
