#include "lmdb-store/keyspace/keyspace.h"

#include <algorithm>

#include "base/check.h"
#include "base/hash.h"
#include "base/slot.h"
#include "lmdb-store/backend/lmdb_environment.h"
#include "lmdb-store/collections/inline_elements.h"
#include "lmdb-store/keyspace/stored_string.h"

namespace capstan::lmdb_store {

Keyspace::Keyspace(Store& store, const Options& options) : store_(store), options_(options) {}

Keyspace::~Keyspace() {
  CHECK(!flushing_ || flushing_->done(), "a keyspace was closed while its flush ran");
  while (flushing_) finish_flush();
  const auto free_all = [](RowTable& table) { table.for_each([](TableRow* row) { TableRow::free(row); }); };
  free_all(keys_);
  free_all(elements_);
  for (const auto& table : discarded_) free_all(*table);
}

Result<std::unique_ptr<Keyspace>> Keyspace::open(Store& store, const Options& options) {
  std::unique_ptr<Keyspace> keyspace(new Keyspace(store, options));
  if (Result<> loaded = keyspace->load(); !loaded) return loaded.error();
  return keyspace;
}

Result<> Keyspace::load() {
  if (Result<> loaded = load_state(); !loaded) {
    const auto* const environment = dynamic_cast<const LmdbEnvironment*>(&store_);
    if (environment == nullptr || loaded.error().code != ErrorCode::kCorrupt) return loaded;
    return environment->unusable(loaded.error().message);
  }
  try {
    count_slots();
    const auto view = store_.read();
    if (!view) return view.error();
    // Keys of which only a TTL is left count in no slot.
    complete_ = !(*view)->cursor(Table::kSlots)->seek({}) && !(*view)->cursor(Table::kKeys)->seek({});
  } catch (const DamagedData&) {
    return salvage_now();
  }
  return {};
}

Result<> Keyspace::load_state() try {
  Result<RowKeys> row_keys = RowKeys::open(store_, new_row_secret());
  if (!row_keys) return row_keys.error();
  row_keys_ = std::make_unique<RowKeys>(*row_keys);
  Result<std::unique_ptr<ReadView>> view = store_.read();
  if (!view) return view.error();
  Result<StoredState> state = read_state(**view);
  if (!state) return state.error();
  applied_ = flushed_ = before_rebuild_ = state->applied;
  last_stamp_ = state->stamp;
  agreed_ = flushed_agreed_ = state->agreed;
  group_ = flushed_group_ = state->group;
  flushed_position_ = state->position;
  next_generation_ = state->next_generation;
  rebuild_ = state->rebuild;
  note_newest(state->newest, state->newest_stamp);
  for (const LogId log : state->logs) logs_.add(log);
  lost_ = state->lost;
  stored_ = std::move(*state);
  return {};
} catch (const DamagedData&) {
  return Error{ErrorCode::kCorrupt, "its metadata is damaged"};
}

// The stored statistics, plus the changes that are not flushed yet.
void Keyspace::count_slots() {
  slots_ = {};
  const auto view = store_.read();
  CHECK(view.ok(), view.error().message);
  const auto cursor = (*view)->cursor(Table::kSlots);
  for (bool more = cursor->seek({}); more; more = cursor->next()) {
    Decoder key(cursor->key()), value(cursor->value());
    const Database database = key.u8();
    const unsigned slot_high = key.u8(), slot_low = key.u8();
    const uint64_t digest = value.u64(), keys = value.u64(), expiring = value.u64();
    const unsigned slot = slot_high << 8 | slot_low;
    if (!key.done() || !value.done() || database >= kDatabases || slot >= kSlots) {
      store_.fail_damaged("a slot's statistics in LMDB are malformed");
    }
    if (!cleared_[database]) slots_.add(database, static_cast<Slot>(slot), {digest, keys, expiring});
  }
  for (size_t bucket = 0; bucket < DirtySet::kBuckets && !dirty_.empty(); ++bucket) {
    for (const TableRow* const row : dirty_.sorted_key_rows(bucket)) {
      const Database database = sort_key_database(row->sort_key);
      const RowKey key = row_keys_->row_key(row->sort_key, row->key());
      const uint64_t hash = hash64(row->key());
      const auto stored = cleared_[database] ? std::nullopt : (*view)->get(Table::kKeys, key);
      const RowStanding before = standing_of(stored ? row_payload(key, row->key(), *stored) : "", hash, logs_);
      slots_.add(database, sort_key_slot(row->sort_key), slot_change(before, standing(row, hash)));
    }
  }
}

void Keyspace::note_newest(const Clock& newest, Hlc stamp) {
  newest_ = newest;
  newest_stamp_ = stamp;
  size_t ahead = 0;
  for (const Dot& dot : newest_) {
    if (applied_.covers(dot)) continue;
    ahead_ = ++ahead == 1 ? dot.log : LogId{};
  }
}

bool Keyspace::voided(Database database) const {
  return cleared_[database] || (flushing_ && flushing_->cleared[database]);
}

Keyspace::Found Keyspace::find(Database database, std::string_view key, uint64_t hash, bool at_once) {
  if (!lost_.empty() && is_lost(database, key)) [[unlikely]]
    throw DamagedData("a key was lost to damage");
  TableRow* row = keys_.find(database, key, hash);
  if (!row) [[unlikely]] {
    if (complete_ || voided(database)) return {};
    if (!at_once && !reads_at_once()) return {Presence::kUnknown, nullptr};
    row = read_key_row(database, key, hash);
  }
  return row->absent() ? Found{} : Found{Presence::kPresent, row};
}

Keyspace::Found Keyspace::find_element(uint64_t generation, uint32_t chunk) {
  const std::string key = chunk_row_key(generation, chunk);  // fits std::string's own buffer
  const uint64_t hash = hash64(key);
  TableRow* row = elements_.find(static_cast<uint8_t>(generation >> 56), key, hash);
  if (!row) {
    if (complete_) return {};
    if (!reads_at_once()) return {Presence::kUnknown, nullptr};
    row = read_element_row(key, hash);
  }
  return row->absent() ? Found{} : Found{Presence::kPresent, row};
}

TableRow* Keyspace::read_key_row(Database database, std::string_view key, uint64_t hash) {
  const uint64_t sort = sort_key(database, slot_of(key), hash);
  Result<std::unique_ptr<ReadView>> view = store_.read();
  CHECK(view.ok(), view.error().message);
  const RowKey stored_key = row_keys_->row_key(sort, key);
  const auto stored = (*view)->get(Table::kKeys, stored_key);
  const std::string_view payload = stored ? row_payload(stored_key, key, *stored) : std::string_view();
  return add_clean(keys_, sort, key, hash, payload, false);
}

TableRow* Keyspace::read_element_row(std::string_view key, uint64_t hash) {
  Result<std::unique_ptr<ReadView>> view = store_.read();
  CHECK(view.ok(), view.error().message);
  const auto stored = (*view)->get(Table::kElements, key);
  return add_clean(elements_, load_be64(key.data()), key, hash, stored.value_or(std::string_view()), true);
}

TableRow* Keyspace::add_clean(RowTable& table, uint64_t sort_key, std::string_view key, uint64_t hash,
                              std::string_view payload, bool element) {
  if (!element && is_collection(payload)) {
    CollectionForm form;
    CHECK(parse_collection_form(payload, form) && (form.large || InlineElements::valid(form)),
          "a key row is malformed");
  }
  TableRow* row = TableRow::make(sort_key, key, payload.size());
  if (!payload.empty()) std::memcpy(row->payload_data(), payload.data(), payload.size());
  row->flags = element ? TableRow::kElement | TableRow::kUsed : TableRow::kUsed;
  row->used_s = clock_s_;
  table.insert(row, hash);
  ++added_rows_;
  row_bytes_ += row->allocated_bytes();
  return row;
}

void Keyspace::free_row(TableRow* row) {
  row_bytes_ -= row->allocated_bytes();
  TableRow::free(row);
}

// The rows that a flush is writing are left for it to free.
void Keyspace::discard_rows() {
  for (size_t index = finished_bucket_; flushing_ && index < flushing_->buckets.size(); ++index) {
    const DirtySet::Bucket& bucket = flushing_->buckets[index];
    for (size_t i = index == finished_bucket_ ? finished_row_ : 0; i < bucket.size(); ++i) {
      const bool is_key = i < bucket.keys.size();
      TableRow* const row = is_key ? bucket.keys[i] : bucket.elements[i - bucket.keys.size()];
      if (!row->has(TableRow::kReplaced)) forget_row(is_key ? keys_ : elements_, row);
    }
  }
  for (Database database = 0; database < kDatabases; ++database) dirty_.drop(database);
  for (RowTable* const table : {&keys_, &elements_}) discarded_.push_back(table->take_all());
  expiry_.clear();
}

bool Keyspace::free_discarded(size_t rows) {
  if (discarded_.empty()) return false;
  discarded_.back()->sweep(rows, [this](TableRow* row) {
    free_row(row);
    return true;
  });
  if (discarded_.back()->size() == 0) discarded_.pop_back();
  return !discarded_.empty();
}

void Keyspace::forget_row(RowTable& table, TableRow* row) {
  table.erase(row, hash64(row->key()));
  if (in_flush(*row)) return row->set(TableRow::kReplaced);
  free_row(row);
}

TableRow* Keyspace::writable(RowTable& table, TableRow* old, uint64_t sort_key, std::string_view key, uint64_t hash,
                             size_t payload_bytes, size_t bucket) {
  const bool shared = old && in_flush(*old);
  const bool named = old && old->has(TableRow::kDirty) && !shared;
  TableRow* row = old;
  if (!old || shared || !old->fits(payload_bytes)) {
    row = TableRow::make(sort_key, key, payload_bytes);
    row->flags =
        static_cast<uint8_t>((&table == &elements_ ? TableRow::kElement : 0) | TableRow::kDirty | TableRow::kUsed);
    row_bytes_ += row->allocated_bytes();
    old ? table.replace(old, row, hash) : table.insert(row, hash);
    added_rows_ += !old;
  }
  if (named && row != old) {
    dirty_.replace(old, row);
  } else if (!named) {
    row->set(TableRow::kDirty);
    dirty_.add(row, bucket);
  }
  if (row != old && shared) old->set(TableRow::kReplaced);
  if (row != old && old && !shared) free_row(old);
  row->payload_bytes = static_cast<uint32_t>(payload_bytes);
  row->used_s = clock_s_;
  return row;
}

RowStanding standing_of(const StringForm& form, uint64_t hash, const LogDictionary& logs) {
  RowStanding standing;
  standing.exists = true;
  standing.expire_at_ms = form.expire_at_ms;
  const Dot dot{logs.at(form.dot.log), form.dot.number};
  standing.digest = plain_digest(hash, ElementKind::kString, {}, dot, form.amended_last);
  if (form.has(kShapeChunked)) standing.generation = form.generation;
  if (form.has(kShapeTtl)) {
    const Dot ttl{logs.at(form.ttl_dot.log), form.ttl_dot.number};
    standing.digest += plain_digest(hash, ElementKind::kTtl, {}, ttl, 0);
  }
  return standing;
}

RowStanding standing_of(std::string_view payload, uint64_t hash, const LogDictionary& logs) {
  if (payload.empty()) return {};
  StringForm form;
  if (parse_string_form(payload, form)) return standing_of(form, hash, logs);
  CollectionForm collection;
  if (parse_collection_form(payload, collection)) return standing_of(collection);
  RowStanding standing;
  KeyState state;
  Decoder in = key_state_decoder(payload);
  CHECK(KeyState::decode(in, state) && in.done(), "a key row is malformed");
  standing.exists = state.exists();
  standing.generation = string_rows(payload).value_or(StringRows{}).generation;
  standing.digest = state.digest(hash);
  standing.expire_at_ms = state.expire_at_ms();
  return standing;
}

Keyspace::KeyInfo Keyspace::info(const StringForm& form, int64_t now_ms) {
  KeyInfo info;
  info.exists = true;
  info.expire_at_ms = form.expire_at_ms;
  // A TTL that had passed before the value was stamped does not count: the key has a new life.
  info.expired = form.expire_at_ms != kNeverExpires && form.expire_at_ms < now_ms && form.hlc.ms() <= form.expire_at_ms;
  return info;
}

Keyspace::KeyInfo Keyspace::info(std::string_view payload, int64_t now_ms) const {
  StringForm form;
  if (parse_string_form(payload, form)) return info(form, now_ms);
  CollectionForm collection;
  if (parse_collection_form(payload, collection)) return info(collection, now_ms);
  KeyInfo info;
  KeyState state;
  Decoder in = key_state_decoder(payload);
  CHECK(KeyState::decode(in, state) && in.done(), "a key row is malformed");
  info.exists = state.exists();
  if (!info.exists) return info;
  info.kind = state.visible_kind();
  info.expire_at_ms = state.expire_at_ms();
  info.expired = state.expired(now_ms);
  return info;
}

uint64_t Keyspace::digest(const TableRow& row, uint64_t hash) const {
  return standing_of(row.payload(), hash, logs_).digest;
}

uint64_t Keyspace::key_digest(Database database, std::string_view key) try {
  const uint64_t hash = hash64(key);
  return standing(find(database, key, hash, true).row, hash).digest;
} catch (const DamagedData&) {
  return 0;
}

void Keyspace::set_stale(MerkleBucket bucket, bool stale) {
  CHECK(rebuilding() && bucket < kMerkleBuckets);
  stale_.resize(kMerkleBuckets);
  stale_[bucket] = stale;
}

// Applies a record's keys during a comparison or a partial rebuild.
void Keyspace::apply_watched(const Record& record, const RecordHead& head, Replay replay) {
  if (history_ != nullptr && !record.clears.empty()) history_->invalidate();
  for (const KeyEffect& effect : record.keys) {
    const Slot slot = slot_of(effect.key);
    const bool marked = stale(merkle_bucket(effect.database, slot));
    if (marked && sort_key(effect.database, slot, hash64(effect.key)) >= stale_from_) continue;
    const uint64_t before = slots_.at(effect.database, slot).digest;
    apply_key(effect, head, replay);
    if (history_ == nullptr) continue;
    history_->add(record.dot, effect.database, effect.key, slots_.at(effect.database, slot).digest - before);
  }
}

bool Keyspace::decode(const TableRow& row, KeyState& out, std::vector<WantedRow>& missing) {
  StringForm form;
  CollectionForm collection;
  if (parse_collection_form(row.payload(), collection)) {
    if (!collection.large) {
      InlineElements elements(collection);
      out = collection_state(collection, elements, logs_);
      return true;
    }
    Large& large = large_of(collection, row.sort_key);
    out = collection_state(collection, *large.collection, logs_);
    account_pages(large);
    return true;
  }
  if (string_rows(row.payload())) {
    StoredString string(*this, row);
    if (!string.resident(0, UINT64_MAX, missing)) return false;
    out = string.state();
  } else if (parse_string_form(row.payload(), form)) {
    out = string_state(form, logs_);
  } else {
    Decoder in = key_state_decoder(row.payload());
    CHECK(KeyState::decode(in, out) && in.done(), "a key row is malformed");
  }
  return true;
}

Keyspace::KeySize Keyspace::size_of(const TableRow& row, uint64_t& budget) {
  const uint64_t row_bytes = row.allocated_bytes();
  if (!is_collection(row.payload())) return {row_bytes + string_rows(row.payload()).value_or(StringRows{}).size};
  CollectionForm form;
  if (!parse_collection_form(row.payload(), form) || !form.large) return {row_bytes};
  Large& large = large_of(form, row.sort_key);
  const CollectionSize& size = large.collection->size();
  if (!size.complete) {
    large.collection->measure(budget);
    account_pages(large);
  }
  return {row_bytes + sizeof(Collection) + size.bytes, size.complete};
}

void Keyspace::keep_sizes(bool keep) {
  if (std::exchange(keeps_sizes_, keep) && !keep) kept_sizes_.clear();
}

void Keyspace::set_limits(uint64_t cache_bytes, uint64_t dirty_bytes) {
  options_.dirty_bytes = dirty_bytes;
  if (std::exchange(options_.cache_bytes, cache_bytes) == cache_bytes) return;
  for (auto& [generation, large] : collections_) large.collection->set_most_bytes(cache_bytes);
  unpassed_pages_ = 2 * (page_bytes_ / LeafPage::kMaxBytes + collections_.size());
}

bool Keyspace::evict(size_t rows) {
  account_read_pages();
  // CLOCK passes a page twice before it frees it.
  const uint64_t added_pages = 2 * std::exchange(added_pages_, 0);
  unpassed_pages_ += added_pages;
  const bool more_dropped = free_dropped(rows / 8 + 1 + added_pages) || free_discarded(rows);
  rows += 2 * std::exchange(added_rows_, 0);
  if (memory_bytes() <= options_.cache_bytes) {
    unpassed_pages_ = 0;
    return more_dropped;
  }
  // Until all rows of a flush are marked clean, a row that is not in memory may be another than LMDB's.
  if (flushing_ && flushing_->done()) return more_dropped;
  uint64_t evicted = 0;
  const auto visit = [&](TableRow* row) {
    if (row->has(TableRow::kDirty) || memory_bytes() <= options_.cache_bytes) return false;
    if (row->has(TableRow::kUsed)) {
      row->unset(TableRow::kUsed);
      return false;
    }
    if (!row->absent()) complete_ = false;
    free_row(row);
    ++evicted;
    return true;
  };
  elements_.sweep(rows / 8 + 1, visit);
  keys_.sweep(rows, visit);
  const uint64_t before = page_bytes_, due = std::min<uint64_t>(unpassed_pages_, rows);
  unpassed_pages_ -= due;
  evict_pages(rows / 8 + 1 + due);
  evicted += page_bytes_ < before;
  return more_dropped || ((evicted > 0 || unpassed_pages_ > 0) && memory_bytes() > options_.cache_bytes);
}

}  // namespace capstan::lmdb_store
