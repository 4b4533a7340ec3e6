#include "lmdb-store/keyspace/flush.h"

#include <algorithm>
#include <fstream>

#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/prefetch.h"
#include "lmdb-store/io/disk_pacer.h"
#include "lmdb-store/io/file.h"
#include "lmdb-store/keyspace/flush_merge.h"

namespace capstan::lmdb_store {
namespace {

constexpr std::string_view kStateKey = "state";
constexpr std::string_view kLogsKey = "logs";
constexpr std::string_view kNewestKey = "newest";
constexpr std::string_view kRebuildKey = "rebuild";
constexpr std::string_view kLostKey = "lost";
// Marks of generations (FORMAT.md, "Collections").
constexpr std::string_view kDead = "dead";
constexpr std::string_view kBuilding = "building";

std::string mark_key(std::string_view mark, uint64_t generation) {
  std::string key(mark);
  Encoder(key).u64_be(generation);
  return key;
}

// A clock that runs while this thread does not.
int64_t thread_wait_ns() { return monotonic_ns() - thread_cpu_ns(); }

// LMDB writes each run of adjacent pages with one system call. Returns 0 if the kernel does not count them.
uint64_t thread_write_calls() {
  std::ifstream counters("/proc/thread-self/io");
  uint64_t value = 0;
  for (std::string name; counters >> name >> value;) {
    if (name == "syscw:") return value;
  }
  return 0;
}

constexpr size_t kPrefetchedEntries = 64;

// The rows of the collection's obsolete pages from this index on, as many as are read together.
std::vector<std::string> obsolete_keys(const CollectionJob& collection, size_t first) {
  const std::vector<uint64_t>& numbers = collection.pages->obsolete;
  std::vector<std::string> keys;
  for (size_t i = first; i < numbers.size() && keys.size() < kPrefetchedEntries; ++i)
    keys.push_back(page_row_key(collection.generation, numbers[i]));
  return keys;
}

}  // namespace

// It sorts copies of the sort keys, because the rows are not in the processor's caches.
DirtySet::Rows in_stored_order(const DirtySet::Rows& rows, const RowKeys& row_keys) {
  constexpr size_t kAhead = 16;
  std::vector<std::pair<uint64_t, TableRow*>> sorted;
  sorted.reserve(rows.size());
  for (size_t i = 0; i < rows.size(); ++i) {
    if (i + kAhead < rows.size()) prefetch_line(rows[i + kAhead]);
    sorted.emplace_back(rows[i]->sort_key, rows[i]);
  }
  std::sort(sorted.begin(), sorted.end(), [&](const auto& a, const auto& b) {
    if (a.first != b.first) return a.first < b.first;
    return row_keys.row_key(a.first, a.second->key()).view() < row_keys.row_key(b.first, b.second->key()).view();
  });
  DirtySet::Rows ordered(rows.size());
  std::transform(sorted.begin(), sorted.end(), ordered.begin(), [](const auto& row) { return row.second; });
  return ordered;
}

Result<StoredState> read_state(ReadView& view) {
  StoredState state;
  if (const auto logs = view.get(Table::kMeta, kLogsKey)) {
    Decoder in(*logs);
    while (in.ok() && in.remaining() > 0) state.logs.push_back(LogId{in.u64()});
    if (!in.done()) return Error{ErrorCode::kCorrupt, "the dictionary of logs in LMDB is malformed"};
  }
  if (const auto newest = view.get(Table::kMeta, kNewestKey)) {
    Decoder in(*newest);
    state.next_generation = in.u64();
    state.newest_stamp = Hlc{in.u64()};
    state.newest = Clock::decode(in);
    if (!in.done()) return Error{ErrorCode::kCorrupt, "the row \"newest\" in LMDB is malformed"};
  }
  if (view.get(Table::kMeta, kRebuildKey)) state.rebuild = Rebuild::kUnderWay;
  std::optional<LostKeys> lost = LostKeys::decode(view.get(Table::kMeta, kLostKey).value_or(""));
  if (!lost) return Error{ErrorCode::kCorrupt, "the list of lost keys in LMDB is malformed"};
  state.lost = std::move(*lost);
  const auto stored = view.get(Table::kMeta, kStateKey);
  if (!stored) return state;
  Decoder in(*stored);
  state.applied = Clock::decode(in);
  state.stamp = Hlc{in.u64()};
  state.agreed.id = LogId{in.u64()};
  state.agreed.boot = in.bytes();
  state.agreed.tail_may_be_lost = in.u8() != 0;
  state.position = in.u64();
  if (in.remaining() > 0) state.group = in.bytes();
  if (!in.done()) return Error{ErrorCode::kCorrupt, "the state row in LMDB is malformed"};
  return state;
}

Result<> write_state(WriteBatch& batch, const StoredState& state) {
  std::string value;
  Encoder out(value);
  state.applied.encode(out);
  out.u64(state.stamp.value);
  out.u64(state.agreed.id.value);
  out.bytes(state.agreed.boot);
  out.u8(state.agreed.tail_may_be_lost);
  out.u64(state.position);
  if (!state.group.empty()) out.bytes(state.group);
  if (state.rebuild == Rebuild::kEnded) {
    if (Result<> done = batch.erase(Table::kMeta, kRebuildKey); !done) return done;
  }
  return batch.put(Table::kMeta, kStateKey, value);
}

// With the first transaction: rows of any may name these. They only grow, so they are right whatever follows.
Result<> write_names(WriteBatch& batch, const StoredState& state) {
  std::string value;
  Encoder out(value);
  for (const LogId log : state.logs) out.u64(log.value);
  if (Result<> done = batch.put(Table::kMeta, kLogsKey, value); !done) return done;
  value.clear();
  out.u64(state.next_generation);
  out.u64(state.newest_stamp.value);
  state.newest.encode(out);
  if (state.rebuild != Rebuild::kNone) {
    if (Result<> done = batch.put(Table::kMeta, kRebuildKey, {}); !done) return done;
  }
  if (Result<> done = batch.put(Table::kMeta, kNewestKey, value); !done) return done;
  if (state.lost.empty()) return batch.erase(Table::kMeta, kLostKey);
  return batch.put(Table::kMeta, kLostKey, state.lost.encode());
}

std::string encode_slot(const SlotStatistic& statistic) {
  std::string value;
  Encoder out(value);
  out.u64(statistic.digest);
  out.u64(statistic.keys);
  out.u64(statistic.expiring);
  return value;
}

std::string dead_generation_key(uint64_t generation) { return mark_key(kDead, generation); }

std::optional<uint64_t> marked_generation(std::string_view key) {
  for (const std::string_view mark : {kDead, kBuilding}) {
    if (!key.starts_with(mark)) continue;
    if (key.size() != mark.size() + sizeof(uint64_t)) throw DamagedData("a generation's mark in LMDB is malformed");
    return load_be64(key.data() + mark.size());
  }
  return std::nullopt;
}

Result<> write_slot_change(WriteBatch& batch, const SlotKey& key, std::optional<std::string_view> stored,
                           SlotStatistic change) {
  if (stored) {
    Decoder in(*stored);
    change += {in.u64(), in.u64(), in.u64()};
  }
  if (change.empty()) return batch.erase(Table::kSlots, as_view(key));
  return batch.put(Table::kSlots, as_view(key), encode_slot(change));
}

Result<> FlushJob::run() {
  if (prepare) prepare();
  merge ? write_merged() : write_in_place();
  if (!result_ && result_.error().code == ErrorCode::kCorrupt) store_.report_damage();
  // All shards together keep little more than one transaction's memory.
  store_.trim_memory(clears() || frees_memory ? 0 : batch_pages_ + batch_pages_ / 2);
  done_.store(true, std::memory_order_release);
  return result_;
}

void FlushJob::write_merged() {
  const uint64_t batch_bytes = std::clamp<uint64_t>(merge->credit_bytes / 8, 512 << 10, 4 << 20);
  const auto note_progress = [this](double share) {
    progress_ = share;
    merge->on_progress();
  };
  const auto file = store_.begin_merge({std::move(merge->claim), bytes, batch_bytes, pace, note_progress});
  if (!file) {
    result_ = file.error();
    return;
  }
  FlushMerge tables(*this, row_keys_, **file);
  result_ = tables.run();
  if (!result_) return;
  progress_ = 1;
  rows_written_ = tables.rows_written();
  for (CollectionJob& collection : collections) {
    collection.named |= tables.has_named(collection.generation);
    collection.orphans_from = 0;
  }
}

void FlushJob::write_in_place() {
  for (const LogId log : state.logs) logs_.add(log);
  for (CollectionJob& collection : collections) by_generation_.emplace(collection.generation, &collection);
  for (const CollectionJob& each : collections) pages_ += each.pages->pages.size() + each.pages->obsolete.size();
  // A map that was full has grown when the next transaction begins; each time it doubles.
  for (int attempt = 0; attempt < 24; ++attempt) {
    result_ = write_all();
    batch_.reset();
    if (result_ || result_.error().code != ErrorCode::kFull || !store_.needs_growth()) break;
  }
}

Result<> FlushJob::write_all() try {
  rows_written_ = done_pages_ = prefetched_rows_ = 0;
  slot_prefix_ = kNoSlot;
  slot_change_ = {};
  first_collection_ = next_collection_ = prefetched_collections_ = 0;
  if (Result<> begun = begin(); !begun) return begun;
  if (Result<> done = write_names(*batch_, state); !done) return done;
  for (Database database = 0; database < kDatabases; ++database) {
    if (!cleared[database]) continue;
    if (Result<> done = clear_database(database); !done) return done;
  }
  // Before any page is written: what a job that failed has written is written again, into the same generations.
  if (Result<> done = erase_marked(kBuilding); !done) return done;
  if (Result<> done = erase_marked(kDead); !done) return done;
  if (Result<> done = erase_orphans(); !done) return done;
  for (size_t i = 0; i < buckets.size(); ++i) {
    if (buckets[i].size() == 0) continue;
    if (Result<> done = write_bucket(i); !done) return done;
    if (Result<> done = next_batch_if_full(); !done) return done;
  }
  if (Result<> done = erase_marked(kDead); !done) return done;
  if (Result<> done = write_slot(); !done) return done;
  if (last) {
    if (Result<> done = write_state(*batch_, state); !done) return done;
  }
  return commit();
} catch (const DamagedData& damage) {
  return damage.error();
}

Result<> FlushJob::begin() {
  Result<std::unique_ptr<WriteBatch>> batch = store_.write(bytes);
  if (!batch) return batch.error();
  batch_ = std::move(*batch);
  batch_cost_ = pace.burst();
  waited_before_batch_ns_ = thread_wait_ns();
  batch_was_paced_ = false;
  naming_.clear();
  last_expiry_.reset();
  later_expiries_.clear();
  later_expiry_bytes_ = 0;
  return {};
}

Result<> FlushJob::commit() {
  if (Result<> done = append_expiries(); !done) return done;
  const uint64_t cost = batch_->write_cost();
  batch_was_paced_ |= pace.spend(cost);
  const uint64_t calls = cost > 0 ? thread_write_calls() : 0;
  if (Result<> done = batch_->commit(); !done) return done;
  const uint64_t requests =
      std::max(cost > 0 ? thread_write_calls() : 0, calls + cost * 4096 / kBytesPerRequest) - calls;
  store_.pacer().note_flush(cost, requests, thread_wait_ns() - waited_before_batch_ns_, batch_was_paced_,
                            monotonic_ns());
  for (CollectionJob* const collection : naming_) collection->named = true;
  return {};
}

Result<> FlushJob::next_batch() {
  if (Result<> done = write_slot(); !done) return done;
  if (Result<> done = mark_unnamed(); !done) return done;
  if (Result<> done = commit(); !done) return done;
  batch_.reset();
  return begin();
}

// Pages that are about to be committed, and that no key row names, must be found if this is as far as it goes.
Result<> FlushJob::mark_unnamed() {
  for (size_t i = first_collection_; i < next_collection_; ++i) {
    CollectionJob& collection = collections[i];
    if (collection.named || naming_.contains(&collection)) continue;
    if (Result<> done = batch_->put(Table::kMeta, mark_key(kBuilding, collection.generation), {}); !done) return done;
  }
  return {};
}

Result<> FlushJob::next_batch_if_full() {
  constexpr uint64_t kPageBytes = 4096;
  const uint64_t pages = batch_->touched_pages() + later_expiry_bytes_ / kPageBytes;
  if (pages < batch_pages_ && batch_->write_cost() < batch_cost_) return {};
  return pace.is_cancelled() ? Error{ErrorCode::kInvalid, "the flush was interrupted"} : next_batch();
}

// Key by key, so that what a row counts for goes with it, and large databases need several transactions.
Result<> FlushJob::clear_database(Database database) {
  std::string from(1, static_cast<char>(database));
  while (true) {
    std::string key;
    RowStanding before;
    uint64_t word = 0;
    {
      const auto cursor = batch_->cursor(Table::kKeys);
      if (!cursor->seek(from) || static_cast<Database>(cursor->key()[0]) != database) break;
      const Result<StoredRow> row = decode_row(cursor->key(), cursor->value());
      if (!row) return row.error();
      key = cursor->key();
      word = row->word;
      before = standing_of(row->payload, hash64(row->id), logs_);
    }
    if (Result<> done = batch_->erase(Table::kKeys, key); !done) return done;
    if (Result<> done = count(word, before, {}); !done) return done;
    if (Result<> done = update_expiry(key, before, {}); !done) return done;
    if (Result<> done = forget_generation(before); !done) return done;
    from = std::move(key);
    if (Result<> done = next_batch_if_full(); !done) return done;
  }
  return {};
}

Result<> FlushJob::put_payload(Table table, const RowKey& key, std::string_view id, std::string_view payload) {
  if (payload.empty()) return batch_->erase(table, key);
  return put_row(*batch_, table, key, id, payload);
}

Result<> FlushJob::write_bucket(size_t index) {
  const DirtySet::Bucket& bucket = buckets[index];
  first_collection_ = next_collection_;
  while (next_collection_ < collections.size() && collections[next_collection_].bucket == first_bucket + index) {
    if (next_collection_ == prefetched_collections_) prefetch_pages();
    if (Result<> done = write_pages(collections[next_collection_++]); !done) return done;
  }
  if (!bucket.elements.empty()) {
    if (Result<> done = write_chunks(in_stored_order(bucket.elements, row_keys_)); !done) return done;
  }
  const DirtySet::Rows keys = in_stored_order(bucket.keys, row_keys_);
  for (size_t i = 0; i < keys.size(); ++i) {
    constexpr size_t kRowsAhead = 4;
    if (i + kRowsAhead < keys.size()) keys[i + kRowsAhead]->prefetch();
    if (prefetched_rows_ == 0) prefetch_keys(index, std::span(keys).subspan(i));
    --prefetched_rows_;
    if (Result<> done = write_key(*keys[i]); !done) return done;
    if (!bucket.elements.empty()) continue;
    if (Result<> done = next_batch_if_full(); !done) return done;
  }
  for (size_t i = first_collection_; i < next_collection_; ++i) {
    if (Result<> done = forget_pages(collections[i]); !done) return done;
  }
  return {};
}

// Leaves the transaction open for the bucket's key rows. `rows` are in stored order, so by generation.
Result<> FlushJob::write_chunks(const DirtySet::Rows& rows) {
  std::vector<uint64_t> written_ahead;
  DirtySet::Rows with_keys;
  for (auto first = rows.begin(); first != rows.end();) {
    const uint64_t generation = (*first)->sort_key;
    const auto end = std::find_if(first, rows.end(), [&](const TableRow* row) { return row->sort_key != generation; });
    if (may_write_ahead({first, end})) {
      if (Result<> done = write_ahead({first, end}); !done) return done;
      written_ahead.push_back(generation);
    } else {
      with_keys.insert(with_keys.end(), first, end);
    }
    first = end;
  }
  for (const uint64_t generation : written_ahead) {
    if (Result<> done = batch_->erase(Table::kMeta, mark_key(kBuilding, generation)); !done) return done;
  }
  for (const TableRow* const row : with_keys) {
    if (Result<> done = put_chunk(*row); !done) return done;
  }
  return {};
}

Result<> FlushJob::put_chunk(const TableRow& row) {
  const std::string_view id = row.key().substr(8);
  return put_payload(Table::kElements, row_keys_.row_key(row.sort_key, id), id, row.payload());
}

// LMDB holds a transaction's pages in memory, so one transaction would be another copy of the string. If LMDB has no
// chunk of the generation, no stored key row names it. Chunks that went ahead must not fill the disk.
bool FlushJob::may_write_ahead(std::span<TableRow* const> chunks) {
  constexpr uint64_t kPageBytes = 4096;
  uint64_t string_bytes = 0;
  for (const TableRow* const row : chunks) string_bytes += row->payload().size();
  if (string_bytes / kPageBytes <= batch_pages_) return false;
  const uint64_t generation = chunks.front()->sort_key;
  const auto cursor = batch_->cursor(Table::kElements);
  const bool is_stored =
      cursor->seek(chunks.front()->key().substr(0, sizeof generation)) && load_be64(cursor->key().data()) == generation;
  return !is_stored && store_.measure_space().allows(DiskUse::kEarlyChunks, 2 * string_bytes);
}

// The mark lets a later flush erase the chunks, if this one never commits their key row.
Result<> FlushJob::write_ahead(std::span<TableRow* const> chunks) {
  if (Result<> done = batch_->put(Table::kMeta, mark_key(kBuilding, chunks.front()->sort_key), {}); !done) return done;
  for (const TableRow* const row : chunks) {
    if (Result<> done = put_chunk(*row); !done) return done;
    if (Result<> done = next_batch_if_full(); !done) return done;
  }
  return {};
}

// Before any page is written, and for good: pages of this job will have the same numbers.
Result<> FlushJob::erase_orphans() {
  const auto has_orphans = [](const CollectionJob& collection) { return collection.orphans_from != 0; };
  if (std::none_of(collections.begin(), collections.end(), has_orphans)) return {};
  for (size_t first = 0; first < collections.size(); first += kPrefetchedEntries) {
    const auto some = std::span(collections).subspan(first, std::min(kPrefetchedEntries, collections.size() - first));
    std::vector<std::string> keys;
    for (const CollectionJob& each : some) {
      if (has_orphans(each)) keys.push_back(page_row_key(each.generation, each.orphans_from));
    }
    prefetch(Table::kElements, keys);
    for (const CollectionJob& each : some) {
      if (!has_orphans(each)) continue;
      if (Result<> done = erase_elements(each.generation, each.orphans_from, Together::kNo); !done) return done;
    }
  }
  if (Result<> done = next_batch(); !done) return done;
  for (CollectionJob& collection : collections) collection.orphans_from = 0;
  return {};
}

// Shadow paging (page_store.h): until the key row names them these pages mean nothing, so they may take several
// transactions.
Result<> FlushJob::write_pages(const CollectionJob& collection) {
  size_t left = collection.pages->pages.size();
  for (const Page* const page : collection.pages->pages) {
    encoded_.clear();
    page->encode(encoded_);
    const std::string key = page_row_key(collection.generation, page->number);
    if (Result<> done = batch_->put(Table::kElements, key, encoded_); !done) return done;
    count_page();
    if (Result<> done = next_batch_if_full(); !done) return done;
    if (--left == 0 || batch_->touched_pages() > 0) continue;
    // If the rest cannot fit, it stops before the disk is full, because deleting the collection needs new pages too.
    constexpr uint64_t kNextBatchesBytes = 2 << 20;
    const DiskSpace space = store_.measure_space();
    const uint64_t room = space.room(DiskUse::kRequired) + space.reusable_bytes;
    if (room < std::min<uint64_t>(left * encoded_.size(), kNextBatchesBytes))
      return Error{ErrorCode::kFull, "the disk is nearly full"};
    limit_batches(std::max(room, kNextBatchesBytes) / 8);
  }
  return {};
}

// Behind the key row, which does not name them any more.
Result<> FlushJob::forget_pages(const CollectionJob& collection) {
  for (size_t first = 0; first < collection.pages->obsolete.size(); first += kPrefetchedEntries) {
    const std::vector<std::string> keys = obsolete_keys(collection, first);
    if (first > 0) prefetch(Table::kElements, keys);  // prefetch_pages() has read the others
    for (const std::string& key : keys) {
      if (Result<> done = batch_->erase(Table::kElements, key); !done) return done;
      count_page();
      if (Result<> done = next_batch_if_full(); !done) return done;
    }
  }
  return {};
}

void FlushJob::count_page() {
  progress_.store(static_cast<double>(++done_pages_) / static_cast<double>(pages_), std::memory_order_relaxed);
}

// Reads the entries in parallel, because LMDB would wait for one after another.
void FlushJob::prefetch(Table table, std::span<const std::string> keys) {
  const uint64_t cost_before = batch_->disk_cost();
  // With no keys, the batch only checks that the file is still cached.
  batch_->prefetch(table, store_.cache().is_warm() ? keys.first(0) : keys);
  batch_was_paced_ |= pace.spend(batch_->disk_cost() - cost_before);
}

// For the next collections: the place of their new pages, and the first of their obsolete ones.
void FlushJob::prefetch_pages() {
  std::vector<std::string> keys;
  while (prefetched_collections_ < collections.size() && keys.size() < kPrefetchedEntries) {
    const CollectionJob& collection = collections[prefetched_collections_++];
    keys.push_back(page_row_key(collection.generation, UINT64_MAX));
    std::ranges::move(obsolete_keys(collection, 0), std::back_inserter(keys));
  }
  prefetch(Table::kElements, keys);
}

// Reads the leaves of the next rows in parallel: those of the rest of this bucket, and of further buckets that fit.
void FlushJob::prefetch_keys(size_t bucket, std::span<TableRow* const> rest) {
  constexpr size_t kRows = kPrefetchedEntries;
  std::vector<TableRow*> rows(rest.begin(), rest.begin() + static_cast<ptrdiff_t>(std::min(rest.size(), kRows)));
  while (++bucket < buckets.size() && rows.size() + buckets[bucket].keys.size() < kRows)
    rows.insert(rows.end(), buckets[bucket].keys.begin(), buckets[bucket].keys.end());
  prefetched_rows_ = rows.size();
  if (store_.cache().is_warm()) rows.clear();  // saves making their keys
  std::vector<std::string> keys;
  keys.reserve(rows.size());
  for (const TableRow* const row : rows) keys.emplace_back(row_keys_.row_key(row->sort_key, row->key()).view());
  prefetch(Table::kKeys, keys);
}

Result<> FlushJob::write_key(const TableRow& row) {
  const RowKey key = row_keys_.row_key(row.sort_key, row.key());
  const uint64_t hash = hash64(row.key());
  const auto stored = batch_->get(Table::kKeys, key);
  if (!stored && row.absent()) return {};
  const RowStanding before = stored ? standing_of(row_payload(key, row.key(), *stored), hash, logs_) : RowStanding{};
  const RowStanding after = standing_of(row.payload(), hash, logs_);
  if (Result<> done = put_payload(Table::kKeys, key, row.key(), row.payload()); !done) return done;
  ++rows_written_;
  if (Result<> done = count(row.sort_key, before, after); !done) return done;
  if (before.generation != after.generation) {
    if (Result<> done = forget_generation(before); !done) return done;
    if (Result<> done = name_generation(after.generation); !done) return done;
  }
  return update_expiry(key, before, after);
}

Result<> FlushJob::count(uint64_t sort_key, const RowStanding& before, const RowStanding& after) {
  if (sort_key >> kSortHashBits != slot_prefix_) {
    if (Result<> done = write_slot(); !done) return done;
    slot_prefix_ = sort_key >> kSortHashBits;
  }
  slot_change_ += slot_change(before, after);
  return {};
}

Result<> FlushJob::write_slot() {
  if (slot_prefix_ == kNoSlot) return {};
  const SlotKey key = slot_key(static_cast<Database>(slot_prefix_ >> 16), static_cast<Slot>(slot_prefix_));
  slot_prefix_ = kNoSlot;
  return write_slot_change(*batch_, key, batch_->get(Table::kSlots, as_view(key)), std::exchange(slot_change_, {}));
}

// A key row names it from now on.
Result<> FlushJob::name_generation(uint64_t generation) {
  const auto collection = by_generation_.find(generation);
  if (collection == by_generation_.end()) return {};
  naming_.insert(collection->second);
  return batch_->erase(Table::kMeta, mark_key(kBuilding, generation));
}

// A string's chunks go with its row. A collection's pages may be many: they are marked, and go later.
Result<> FlushJob::forget_generation(const RowStanding& standing) {
  if (standing.generation == 0) return {};
  if (standing.pages) {
    // A job that failed may have named it, and its database is cleared (again) now.
    const auto collection = by_generation_.find(standing.generation);
    if (collection != by_generation_.end()) collection->second->named = false;
    return batch_->put(Table::kMeta, dead_generation_key(standing.generation), {});
  }
  return erase_elements(standing.generation, 0, Together::kYes);
}

Result<> FlushJob::erase_elements(uint64_t generation, uint64_t from_page, Together together) {
  std::string from = page_row_key(generation, from_page);
  // Chunks have shorter keys.
  if (from_page == 0) from.resize(sizeof generation);
  constexpr size_t kKeysAhead = 256;  // the cursor reads their pages in parallel
  while (true) {
    std::vector<std::string> keys;
    {
      const auto cursor = batch_->cursor(Table::kElements);
      for (bool more = cursor->seek(from); more && keys.size() < kKeysAhead; more = cursor->next()) {
        if (load_be64(cursor->key().data()) != generation) break;
        keys.emplace_back(cursor->key());
      }
    }
    for (const std::string& key : keys) {
      if (Result<> done = batch_->erase(Table::kElements, key); !done) return done;
      if (together == Together::kYes) continue;
      if (Result<> done = next_batch_if_full(); !done) return done;
    }
    if (keys.size() < kKeysAhead) return {};
  }
}

// Of all generations with that mark, whoever made it: this job, or one that failed or was cut off.
Result<> FlushJob::erase_marked(std::string_view mark) {
  while (true) {
    uint64_t generation = 0;
    {
      const auto cursor = batch_->cursor(Table::kMeta);
      if (!cursor->seek(mark) || !cursor->key().starts_with(mark)) return {};
      generation = marked_generation(cursor->key()).value();
    }
    if (Result<> done = erase_elements(generation, 0, Together::kNo); !done) return done;
    if (Result<> done = batch_->erase(Table::kMeta, mark_key(mark, generation)); !done) return done;
  }
}

// The entry names the key row by its LMDB key: what the row says decides, the index only says when to look.
Result<> FlushJob::update_expiry(std::string_view row_key, const RowStanding& before, const RowStanding& after) {
  const auto entry = [&](int64_t at_ms) { return row_keys_.row_key(static_cast<uint64_t>(at_ms), row_key); };
  for (const int64_t at_ms : before.index_times()) {
    if (!after.lacks_index_time(at_ms)) continue;
    if (Result<> done = batch_->erase(Table::kExpiry, entry(at_ms)); !done) return done;
  }
  for (const int64_t at_ms : after.index_times()) {
    if (!before.lacks_index_time(at_ms)) continue;
    if (Result<> done = add_expiry(entry(at_ms), row_key); !done) return done;
  }
  return {};
}

// A job writes each key once, after it has cleared databases, so it never erases an entry that waits.
Result<> FlushJob::add_expiry(const RowKey& entry, std::string_view row_key) {
  if (!last_expiry_) {
    const auto cursor = batch_->cursor(Table::kExpiry);
    last_expiry_ = cursor->last() ? cursor->key() : std::string_view();
  }
  if (entry.shortened() || entry.view() <= *last_expiry_) return put_row(*batch_, Table::kExpiry, entry, row_key, {});
  later_expiries_.emplace_back(entry.view());
  later_expiry_bytes_ += 2 * (sizeof(std::string) + entry.view().size());  // here, and in LMDB's pages
  return {};
}

Result<> FlushJob::append_expiries() {
  std::vector<std::string> entries = std::exchange(later_expiries_, {});
  std::ranges::sort(entries);
  for (const std::string& entry : entries) {
    if (Result<> done = batch_->put(Table::kExpiry, entry, {}); !done) return done;
  }
  return {};
}

}  // namespace capstan::lmdb_store
