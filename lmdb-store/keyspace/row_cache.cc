#include "lmdb-store/keyspace/row_cache.h"

#include <cstring>

#include "base/check.h"
#include "base/hash.h"
#include "base/slot.h"
#include "lmdb-store/collections/collection_form.h"
#include "lmdb-store/collections/inline_elements.h"

namespace capstan::lmdb_store {

std::string_view read_payload(ReadView& view, const RowKeys& row_keys, uint64_t sort, std::string_view key) {
  const RowKey stored_key = row_keys.row_key(sort, key);
  const auto value = view.get(Table::kKeys, stored_key);
  return value ? row_payload(stored_key, key, *value) : std::string_view();
}

void add_entries(ColdData cold, WantedRows& wanted) {
  for (std::string& key : cold.keys) wanted.push_back({.key = std::move(key), .table = cold.table});
}

void prefetch_wanted(ReadView& view, const RowKeys& row_keys, std::span<const WantedRow* const> rows) {
  std::vector<std::string> keys;
  std::vector<std::string> elements;
  for (const WantedRow* const row : rows) {
    if (row->element || row->table == Table::kElements) {
      elements.push_back(row->key);
    } else if (row->table) {
      keys.push_back(row->key);
    } else if (!row->read_ahead) {
      keys.emplace_back(row_keys.row_key(SortKeyRange::of_key(row->database, row->key).first, row->key).view());
    }
  }
  view.prefetch(Table::kKeys, keys);
  view.prefetch(Table::kElements, elements);
}

RowCache::~RowCache() {
  const auto free_all = [](RowTable& table) { table.for_each([](TableRow* row) { TableRow::free(row); }); };
  free_all(keys_);
  free_all(elements_);
  for (const auto& table : discarded_) free_all(*table);
}

std::unique_ptr<ReadView> RowCache::open_view() const {
  Result<std::unique_ptr<ReadView>> view = store_.read();
  CHECK(view.ok(), view.error().message);
  return std::move(*view);
}

// --- lookups

// In a damaged file, only the look-up can tell whether the key is affected.
bool RowCache::is_filtered_out(Database database, std::string_view key, uint64_t hash) const {
  const uint64_t sort = sort_key(database, slot_of(key), hash);
  if (!filter_.excludes(sort) || store_.damaged()) return false;
  CHECK(!verifies_filter_ || read_payload(*open_view(), row_keys_, sort, key).empty(), "the filter lacks a stored key");
  ++absent_lookups_;
  return true;
}

FoundRow RowCache::find_slowly(const KeyTarget& cached, bool at_once) {
  if (lost_.contains_key(cached.database, cached.key)) throw DamagedData("a key was lost to damage");
  if (cached.row != nullptr) return found(cached.row);
  if (is_not_stored(cached.database, cached.key, cached.hash)) return {};
  if (!at_once && !reads_at_once()) return {Presence::kUnknown, nullptr};
  return found(read_key_row(cached.database, cached.key, cached.hash));
}

KeyTarget RowCache::target(Database database, std::string_view key) {
  const uint64_t hash = hash64(key);
  TableRow* row = keys_.find(database, key, hash);
  if (!row && !is_not_stored(database, key, hash)) row = read_key_row(database, key, hash);
  return {database, key, hash, row};
}

TableRow* RowCache::cached_element(std::string_view key) const {
  return elements_.find(static_cast<uint8_t>(key[0]), key, hash64(key));
}

FoundRow RowCache::find_element(std::string_view key) {
  if (TableRow* const row = cached_element(key)) return found(row);
  if (complete_) return {};
  return reads_at_once() ? found(read_element_row(key)) : FoundRow{Presence::kUnknown, nullptr};
}

TableRow* RowCache::load_element(std::string_view key) {
  TableRow* const row = cached_element(key);
  return row || complete_ ? row : read_element_row(key);
}

size_t RowCache::visit_dirty_keys(size_t bucket, absl::FunctionRef<void(const TableRow&)> visit) const {
  constexpr size_t kRowsAhead = 8;
  size_t visited = 0;
  const auto visit_all = [&](std::span<TableRow* const> rows) {
    for (size_t i = 0; i < rows.size(); ++i) {
      if (i + kRowsAhead < rows.size() && rows[i + kRowsAhead] != nullptr) rows[i + kRowsAhead]->prefetch();
      if (rows[i] == nullptr || rows[i]->has(TableRow::kReplaced)) continue;
      visit(*rows[i]);
      ++visited;
    }
  };
  visit_all(dirty_.key_rows(bucket));
  if (const DirtySet::Bucket* const taken = flush_ ? flush_->bucket(bucket) : nullptr) visit_all(taken->keys);
  return visited;
}

// --- loading

TableRow* RowCache::read_key_row(Database database, std::string_view key, uint64_t hash) {
  const uint64_t sort = sort_key(database, slot_of(key), hash);
  const std::unique_ptr<ReadView> view = open_view();
  // The server's own keys are few, and their readers keep state.
  if (ColdReadScope::is_open() && database < kUserDatabases)
    throw_if_cold(store_, *view, Table::kKeys, row_keys_.row_key(sort, key));
  return add_read(keys_, sort, key, hash, read_payload(*view, row_keys_, sort, key));
}

TableRow* RowCache::read_element_row(std::string_view key) {
  const std::unique_ptr<ReadView> view = open_view();
  throw_if_cold(store_, *view, Table::kElements, key);
  const std::string_view payload = view->get(Table::kElements, key).value_or(std::string_view());
  return add_read(elements_, load_be64(key.data()), key, hash64(key), payload);
}

bool RowCache::lacks(const WantedRow& row) const {
  if (row.read_ahead) return false;
  if (row.table) return true;
  if (row.element) return cached_element(row.key) == nullptr;
  const uint64_t hash = hash64(row.key);
  return keys_.find(row.database, row.key, hash) == nullptr && !is_not_stored(row.database, row.key, hash);
}

void RowCache::throw_if_any_cold(const WantedRows& wanted) const {
  if (!ColdReadScope::covers(store_)) return;
  const std::unique_ptr<ReadView> view = open_view();
  ColdData cold{Table::kElements, {}};
  for (const WantedRow& row : wanted) {
    if (row.element && !view->is_cached(Table::kElements, row.key)) cold.keys.push_back(row.key);
  }
  if (!cold.keys.empty()) throw ColdData(std::move(cold));
}

void RowCache::read_now(std::vector<WantedRow>& wanted) {
  throw_if_any_cold(wanted);
  const BlockingReads all_are_cached;
  std::vector<const WantedRow*> missing;
  for (const WantedRow& row : wanted) {
    if (lacks(row)) missing.push_back(&row);
  }
  if (missing.size() > 1) prefetch_wanted(*open_view(), row_keys_, missing);
  for (const WantedRow* const row : missing) {
    if (row->table) {
      open_view()->get(*row->table, row->key);
    } else if (!row->element) {
      target(row->database, row->key);
    } else if (cached_element(row->key) == nullptr) {
      read_element_row(row->key);
    }
  }
  wanted.clear();
}

void RowCache::borrow(Database database, std::string_view key, std::string_view payload,
                      absl::FunctionRef<void()> use) {
  const uint64_t hash = hash64(key);
  if (payload.empty() || keys_.find(database, key, hash) != nullptr) return use();
  add_clean(keys_, sort_key(database, slot_of(key), hash), key, hash, payload);
  --added_;
  use();
  if (TableRow* const row = keys_.find(database, key, hash); row != nullptr && !row->has(TableRow::kDirty)) forget(row);
}

void RowCache::note_store_replaced() {
  ++store_version_;
  filter_.reset();  // an outdated page may bring deleted rows back
}

TableRow* RowCache::add_read(RowTable& table, uint64_t sort, std::string_view key, uint64_t hash,
                             std::string_view payload) {
  ++store_reads_;
  if (payload.empty() && &table == &keys_ && !file_is_cached_) ++absent_lookups_;
  return add_clean(table, sort, key, hash, payload);
}

void RowCache::add_fetched(const WantedRow& wanted, std::string_view payload) {
  const std::string_view key = wanted.key;
  const uint64_t hash = hash64(key);
  if (wanted.element) {
    if (!cached_element(key)) add_read(elements_, load_be64(key.data()), key, hash, payload);
  } else if (!keys_.find(wanted.database, key, hash) && !ignores_store(wanted.database)) {
    add_read(keys_, sort_key(wanted.database, slot_of(key), hash), key, hash, payload);
  }
}

KeyTarget RowCache::assume_absent(Database database, std::string_view key) {
  KeyTarget absent{database, key, hash64(key), nullptr};
  absent.row = add_clean(keys_, absent.sort(), key, absent.hash, {});
  return absent;
}

TableRow* RowCache::add_clean(RowTable& table, uint64_t sort, std::string_view key, uint64_t hash,
                              std::string_view payload) {
  const bool element = &table == &elements_;
  if (!element && is_collection(payload)) {
    CollectionForm form;
    CHECK(parse_collection_form(payload, form) && (form.large || InlineElements::valid(form)),
          "a key row is malformed");
  }
  TableRow* row = TableRow::make(sort, key, payload.size(), element);
  if (!payload.empty()) std::memcpy(row->payload_data(), payload.data(), payload.size());
  row->set_used_s(clock_s_);
  table.insert(row, hash);
  ++added_;
  row_bytes_ += row->allocated_bytes();
  return row;
}

// --- changes

void RowCache::write_key(KeyTarget& target, uint64_t sort, size_t payload_bytes) {
  target.row = write(keys_, target.row, sort, target.key, target.hash, payload_bytes, DirtySet::bucket_of(sort));
}

TableRow* RowCache::write_element(TableRow* old, std::string_view key, size_t payload_bytes, size_t bucket) {
  return write(elements_, old, load_be64(key.data()), key, hash64(key), payload_bytes, bucket);
}

TableRow* RowCache::write(RowTable& table, TableRow* old, uint64_t sort, std::string_view key, uint64_t hash,
                          size_t payload_bytes, size_t bucket) {
  const bool flushing = old && in_flush(*old);
  const bool in_dirty_set = old && old->has(TableRow::kDirty) && !flushing;
  TableRow* row = old;
  if (!old || flushing || !old->fits(payload_bytes)) {
    row = TableRow::make(sort, key, payload_bytes, &table == &elements_);
    row->set(TableRow::kDirty);
    row_bytes_ += row->allocated_bytes();
    old ? table.replace(old, row, hash) : table.insert(row, hash);
    added_ += !old;
  }
  if (in_dirty_set && row != old) {
    dirty_.replace(old, row);
  } else if (!in_dirty_set) {
    row->set(TableRow::kDirty);
    dirty_.add(row, bucket);
  }
  if (row != old && flushing) old->set(TableRow::kReplaced);
  if (row != old && old && !flushing) free_row(old);
  row->resize_payload(payload_bytes);
  row->set_used_s(clock_s_);
  return row;
}

void RowCache::forget(TableRow* row) {
  (row->has(TableRow::kElement) ? elements_ : keys_).erase(row, hash64(row->key()));
  if (in_flush(*row)) return row->set(TableRow::kReplaced);
  free_row(row);
}

void RowCache::free_row(TableRow* row) {
  row_bytes_ -= row->allocated_bytes();
  TableRow::free(row);
}

void RowCache::clear(DatabaseSet databases, absl::FunctionRef<void(const TableRow&)> before_removing_key) {
  cleared_ |= databases;
  for (Database database = 0; database < kDatabases; ++database) {
    // These include the chunks of deleted values, which no key row refers to.
    if (databases[database]) dirty_.for_each_element(database, [this](TableRow* row) { forget(row); });
  }
  std::vector<TableRow*> rows;
  keys_.for_each([&](TableRow* row) {
    if (databases[sort_key_database(row->sort_key)]) rows.push_back(row);
  });
  for (TableRow* const row : rows) {
    before_removing_key(*row);
    forget(row);
  }
  for (Database database = 0; database < kDatabases; ++database) {
    if (databases[database]) dirty_.drop(database);
  }
}

void RowCache::discard_all() {
  for (Database database = 0; database < kDatabases; ++database) dirty_.drop(database);
  for (RowTable* const table : {&keys_, &elements_}) discarded_.push_back(table->take_all());
  filter_.reset();
}

// --- flushing

void RowCache::begin_flush(FlushJob& job) {
  for (Database database = 0; database < kDatabases; ++database) job.cleared[database] = cleared_[database];
  cleared_.reset();
  flush_ = &job;
}

bool RowCache::finish_row(TableRow* row, bool failed) {
  if (row->has(TableRow::kReplaced)) {
    free_row(row);
    return false;
  }
  if (failed) {
    dirty_.add(row, DirtySet::bucket_of(*row));
    return false;
  }
  row->unset(TableRow::kDirty);
  if (filter_.is_active() && !row->absent() && !row->has(TableRow::kElement)) filter_.add(row->sort_key);
  if (!row->absent()) return !row->has(TableRow::kElement);
  if (complete_) forget(row);  // an absent row only serves to save a read of LMDB
  return false;
}

void RowCache::end_flush() {
  const FlushJob& job = *std::exchange(flush_, nullptr);
  ++store_version_;
  if (job.result()) return;
  for (Database database = 0; database < kDatabases; ++database) {
    if (job.cleared[database]) cleared_.set(database);
  }
}

// --- memory

bool RowCache::evict(size_t rows, uint64_t max_bytes) {
  bool evicted = false;
  const auto visit = [&](TableRow* row) {
    // Looking at a row waits for memory, and most of a slice comes after enough has been freed.
    if (memory_bytes() <= max_bytes || row->has(TableRow::kDirty)) return false;
    if (row->has(TableRow::kUsed)) {
      row->unset(TableRow::kUsed);
      return false;
    }
    if (!row->absent()) complete_ = false;
    free_row(row);
    evicted = true;
    return true;
  };
  if (elements_.size() > 0) elements_.sweep(rows / 8 + 1, visit);
  keys_.sweep(rows, visit);
  return evicted;
}

// The index is freed in smaller slices: its parts lie between the freed rows, so freeing them makes the allocator
// return all that memory to the system.
bool RowCache::free_discarded(size_t rows) {
  constexpr size_t kRowsPerPart = 512;
  if (discarded_.empty()) return false;
  RowTable& table = *discarded_.back();
  if (table.size() > 0) {
    table.sweep(rows, [this](TableRow* row) {
      free_row(row);
      return true;
    });
  } else if (!table.free_parts(rows / kRowsPerPart + 1)) {
    discarded_.pop_back();
  }
  return !discarded_.empty();
}

}  // namespace capstan::lmdb_store
