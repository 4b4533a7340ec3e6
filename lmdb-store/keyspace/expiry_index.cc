#include "lmdb-store/keyspace/expiry_index.h"

#include <algorithm>
#include <iterator>

#include "base/check.h"
#include "base/hash.h"

namespace capstan::lmdb_store {
namespace {

// Later times are never deferred, so a search among them reads no bucket. Imports tag their TTLs with such times.
constexpr int64_t kDistantMs = int64_t{1} << 42;

std::array<int64_t, 2> index_times_of(const TableRow& row, const LogDictionary& logs) {
  StringForm form;
  const RowStanding standing = parse_string_form(row.payload(), form) ? RowStanding{.expire_at_ms = form.expire_at_ms}
                                                                      : standing_of(row.payload(), 0, logs);
  return standing.index_times();
}

// Whether the key's entry at that time asks for a removal. Only one of its two entries does, unless they are equal.
bool is_due(const KeyInfo& key, int64_t entry_ms) {
  return entry_ms == (key.expired && !key.fields_expired ? key.expire_at_ms : key.first_deadline_ms);
}

}  // namespace

void ExpiryIndex::update(uint64_t sort_key, const RowStanding& before, const RowStanding& after) {
  const auto times = after.index_times();
  for (const int64_t at_ms : before.index_times()) {
    if (at_ms != kNeverExpires && !std::ranges::contains(times, at_ms)) unflushed_.erase({at_ms, sort_key});
  }
  const size_t bucket = DirtySet::bucket_of(sort_key);
  const bool may_defer = is_small(bucket);
  if (!may_defer && deferred_from(bucket) != INT64_MAX) read_bucket(bucket);
  for (const int64_t at_ms : times) {
    // Also if it is unchanged, because the row may have been clean.
    if (at_ms != kNeverExpires) add(at_ms, sort_key, may_defer);
  }
  ttl_writes_ += after.expire_at_ms != kNeverExpires && after.expire_at_ms != before.expire_at_ms;
  ttl_writes_ += after.deadlines.count - std::min(after.deadlines.count, before.deadlines.count);
}

void ExpiryIndex::add(int64_t at_ms, uint64_t sort_key, bool may_defer) {
  if (!may_defer || at_ms < horizon_ms_ || at_ms >= kDistantMs) {
    unflushed_.emplace(at_ms, sort_key);
    return;
  }
  int64_t& from_ms = deferred_from(DirtySet::bucket_of(sort_key));
  from_ms = std::min(from_ms, at_ms);
  first_deferred_ms_ = std::min(first_deferred_ms_, at_ms);
}

int64_t& ExpiryIndex::deferred_from(size_t bucket) {
  std::unique_ptr<BucketTimes>& times = deferred_[bucket / DirtySet::kBucketsPerDatabase];
  if (!times) [[unlikely]] {
    times = std::make_unique<BucketTimes>();
    times->fill(INT64_MAX);
  }
  return (*times)[bucket % DirtySet::kBucketsPerDatabase];
}

// A bucket is read at once, so a large one defers nothing. Keys with a common hash tag share a bucket.
bool ExpiryIndex::is_small(size_t bucket) const {
  constexpr size_t kMaxRows = 4096;
  return rows_.dirty().key_rows(bucket).size() <= kMaxRows;
}

bool ExpiryIndex::prepare(int64_t now_ms) {
  constexpr int64_t kLeadMs = 2'000;
  constexpr int64_t kHorizonMs = 15'000;  // beyond the lead, it is the shortest time between two reads of a bucket
  constexpr size_t kSliceRows = 2'000;
  now_ms = std::min(now_ms, kDistantMs);
  horizon_ms_ = std::max(horizon_ms_, now_ms + kHorizonMs);
  read_buckets(now_ms + kLeadMs, kSliceRows);
  return first_deferred_ms_ < now_ms + kLeadMs;
}

void ExpiryIndex::read_buckets(int64_t end_ms, size_t max_rows) {
  if (first_deferred_ms_ >= end_ms) return;
  first_deferred_ms_ = INT64_MAX;
  size_t rows = 0;
  for (Database database = 0; database < kDatabases; ++database) {
    if (!deferred_[database]) continue;
    size_t bucket = database * DirtySet::kBucketsPerDatabase;
    for (const int64_t& from_ms : *deferred_[database]) {
      if (from_ms < end_ms && rows < max_rows) rows += read_bucket(bucket);
      first_deferred_ms_ = std::min(first_deferred_ms_, from_ms);
      ++bucket;
    }
  }
}

size_t ExpiryIndex::read_bucket(size_t bucket) {
  deferred_from(bucket) = INT64_MAX;
  const bool may_defer = is_small(bucket);
  return rows_.visit_dirty_keys(bucket, [&](const TableRow& row) {
    for (const int64_t at_ms : index_times_of(row, logs_)) {
      if (at_ms != kNeverExpires) add(at_ms, row.sort_key, may_defer);
    }
  });
}

// Deferred times need nothing here, because the search of LMDB's table never passes one.
void ExpiryIndex::note_flushed(const TableRow& row) {
  if (unflushed_.empty()) return;
  for (const int64_t at_ms : index_times_of(row, logs_)) {
    if (at_ms == kNeverExpires) continue;
    unflushed_.erase({at_ms, row.sort_key});
    std::string from = word_prefix(static_cast<uint64_t>(at_ms));
    if (from < position_) position_ = std::move(from);
  }
}

void ExpiryIndex::drop_databases(DatabaseSet databases) {
  for (Database database = 0; database < kDatabases; ++database) {
    if (databases[database]) deferred_[database].reset();
  }
  if (databases.all()) return discarded_.take(unflushed_);
  absl::erase_if(unflushed_, [&](const auto& entry) { return databases.test(sort_key_database(entry.second)); });
}

bool ExpiryIndex::expired_keys(int64_t now_ms, size_t count, std::vector<std::pair<Database, std::string>>& out,
                               KeyFilter skip) try {
  constexpr size_t kMaxNameBytes = 1 << 20;
  constexpr size_t kEntriesPerKey = 4;  // LMDB's table also lists keys that have changed since the flush
  size_t name_bytes = 0;
  const auto take = [&](Database database, std::string_view name) {
    if (skip(database, name)) return true;
    if (out.size() >= count || name_bytes >= kMaxNameBytes) return false;
    name_bytes += name.size();
    out.emplace_back(database, name);
    return true;
  };
  prepare(now_ms);
  return take_unflushed(now_ms, take) < now_ms || first_deferred_ms_ < now_ms ||
         take_stored(now_ms, count * kEntriesPerKey, take) < now_ms;
} catch (const DamagedData&) {
  return false;  // the rest expires after the salvage
}

int64_t ExpiryIndex::next_expiry_ms(int64_t now_ms) try {
  constexpr size_t kMaxEntries = 256;
  const auto refuse = [](Database, std::string_view) { return false; };
  prepare(now_ms);
  const int64_t in_memory_ms = std::min(take_unflushed(now_ms, refuse), first_deferred_ms_);
  return std::min(in_memory_ms, take_stored(std::min(now_ms, first_deferred_ms_), kMaxEntries, refuse));
} catch (const DamagedData&) {
  return now_ms;
}

bool ExpiryIndex::visit_between(int64_t from_ms, int64_t end_ms, KeyFilter take) {
  if (from_ms < kDistantMs) {
    horizon_ms_ = std::max(horizon_ms_, end_ms);
    read_buckets(end_ms, SIZE_MAX);
  }
  bool refused = false;
  for (auto it = unflushed_.lower_bound({from_ms, 0}); it != unflushed_.end() && it->first < end_ms; ++it) {
    rows_.key_rows().for_each_at(it->second, [&](const TableRow* row) {
      if (!row->absent() && !lost_.contains(row->sort_key) && is_due(reader_.info(*row, end_ms), it->first))
        refused |= !take(sort_key_database(row->sort_key), row->key());
    });
    if (refused) return true;
  }
  const std::string from = word_prefix(static_cast<uint64_t>(from_ms));
  const std::unique_ptr<ReadView> view = rows_.open_view();
  const auto cursor = view->cursor(Table::kExpiry);
  for (bool more = cursor->seek(from); more; more = cursor->next()) {
    const Result<StoredRow> entry = decode_row(cursor->key(), cursor->value());
    CHECK(entry.ok(), entry.error().message);
    if (static_cast<int64_t>(entry->word) >= end_ms) return false;
    const std::optional<StoredRow> row = read_if_due(*view, *entry, end_ms);
    if (row && !take(sort_key_database(row->word), row->id)) return true;
  }
  return false;
}

int64_t ExpiryIndex::take_unflushed(int64_t now_ms, KeyFilter take) {
  for (auto it = unflushed_.lower_bound({floor_ms_, 0}); it != unflushed_.end();) {
    if (it->first >= now_ms) return it->first;
    bool due = false;
    bool refused = false;
    rows_.key_rows().for_each_at(it->second, [&](const TableRow* row) {
      if (row->absent() || lost_.contains(row->sort_key)) return;
      if (!is_due(reader_.info(*row, now_ms), it->first)) return;
      due = true;
      refused |= !take(sort_key_database(row->sort_key), row->key());
    });
    if (refused) return it->first;
    // A key with a version younger than its TTL does not expire. Its entry would be visited again and again.
    it = due ? std::next(it) : unflushed_.erase(it);
  }
  return INT64_MAX;
}

// Returns LMDB's row if it is current, and the entry is due. Precondition: the entry is before now_ms.
std::optional<StoredRow> ExpiryIndex::read_if_due(ReadView& view, const StoredRow& entry, int64_t now_ms) const {
  const std::string_view row_key = entry.id;
  const auto value = view.get(Table::kKeys, row_key);
  if (!value) return std::nullopt;
  const Result<StoredRow> row = decode_row(row_key, *value);
  CHECK(row.ok(), row.error().message);
  const Database database = sort_key_database(row->word);
  if (rows_.ignores_store(database) || lost_.contains(row->word)) return std::nullopt;
  const TableRow* const cached = rows_.key_rows().find(database, row->id, hash64(row->id));
  if (cached && cached->has(TableRow::kDirty)) return std::nullopt;  // unflushed_ has its TTL
  return is_due(reader_.info(row->payload, now_ms), static_cast<int64_t>(entry.word)) ? std::optional(*row)
                                                                                      : std::nullopt;
}

// Whether the entry's row can be read without waiting. If not, this fetches it, and those that expire soon after it.
bool ExpiryIndex::is_fetched(std::string_view entry_key, int64_t now_ms) {
  constexpr int64_t kAheadMs = 1000;
  if (rows_.reads_file_at_once()) return true;
  if (is_fetching()) return false;
  if (fetched_ && fetched_->first <= entry_key && entry_key <= fetched_->second) return true;
  fetched_ = std::make_shared<std::pair<std::string, std::string>>(entry_key, entry_key);
  const auto job = [range = fetched_, now_ms](ReadView& view) {
    std::vector<std::string> keys;
    const auto cursor = view.cursor(Table::kExpiry);
    for (bool more = cursor->seek(range->first); more && keys.size() < RowFetcher::kBatchRows; more = cursor->next()) {
      const Result<StoredRow> entry = decode_row(cursor->key(), cursor->value());
      if (!entry || static_cast<int64_t>(entry->word) - kAheadMs >= now_ms) break;
      keys.emplace_back(entry->id);
      range->second = cursor->key();
    }
    view.prefetch(Table::kKeys, keys);
  };
  fetch_.start(fetcher_, as_wanted(job));
  return !is_fetching();
}

int64_t ExpiryIndex::take_stored(int64_t now_ms, size_t max_entries, KeyFilter take) {
  const std::unique_ptr<ReadView> view = rows_.open_view();
  const auto cursor = view->cursor(Table::kExpiry);
  if (floor_ms_ > 0) position_ = std::max(position_, word_prefix(static_cast<uint64_t>(floor_ms_)));
  for (bool more = cursor->seek(position_); more; more = cursor->next(), --max_entries) {
    const Result<StoredRow> entry = decode_row(cursor->key(), cursor->value());
    CHECK(entry.ok(), entry.error().message);
    const auto expire_at_ms = static_cast<int64_t>(entry->word);
    if (expire_at_ms >= now_ms || max_entries == 0 || !is_fetched(cursor->key(), now_ms)) return expire_at_ms;
    // Advances first, so that a damaged row is not read again.
    std::string previous = std::exchange(position_, std::string(cursor->key()) + '\0');
    const std::optional<StoredRow> row = read_if_due(*view, *entry, now_ms);
    if (!row || take(sort_key_database(row->word), row->id)) continue;
    position_ = std::move(previous);
    return expire_at_ms;
  }
  return INT64_MAX;
}

}  // namespace capstan::lmdb_store
