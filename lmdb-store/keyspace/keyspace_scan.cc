// Range reads: what changed since the last flush merged with what LMDB holds, in key order.
#include <algorithm>
#include <limits>
#include <optional>

#include "base/check.h"
#include "base/hash.h"
#include "lmdb-store/keyspace/keyspace.h"

namespace capstan::lmdb_store {
namespace {

constexpr uint64_t kEnd = std::numeric_limits<uint64_t>::max();

// LMDB's key rows from one on, a sort key at a time.
class StoredRows {
 public:
  StoredRows(ReadView& view, uint64_t from) : cursor_(view.cursor(Table::kKeys)) {
    char key[8];
    store_be64(key, from);
    valid_ = cursor_->seek({key, sizeof key});
  }
  uint64_t sort_key() const { return valid_ ? load_be64(cursor_->key().data()) : kEnd; }
  StoredRow row() const {
    const Result<StoredRow> row = decode_row(cursor_->key(), cursor_->value());
    CHECK(row.ok(), row.error().message);
    return *row;
  }
  void next() { valid_ = cursor_->next(); }

 private:
  std::unique_ptr<Cursor> cursor_;
  bool valid_ = false;
};

}  // namespace

bool Keyspace::reads_ahead() const {
  constexpr uint64_t kSmallStoreBytes = 1 << 20;
  return store_.size_bytes() > kSmallStoreBytes && !needs_salvage();
}

bool Keyspace::visible(std::string_view payload, int64_t now_ms, ElementKind& kind) const {
  if (payload.empty()) return false;
  if (now_ms == kEverything) return true;
  const KeyInfo key = info(payload, now_ms);
  kind = key.kind;
  return key.exists && !key.expired;
}

// Rows newer than LMDB of one bucket from a sort key on, in key order, absent ones included: at least `count` if there
// are so many, all of the last one's position, and one of the next. Keys with a common hash tag are all in one bucket.
std::vector<TableRow*> Keyspace::changed_rows(size_t bucket, uint64_t from, size_t count, const FlushJob* flushed) {
  const auto before = [](const TableRow* row, uint64_t sort_key) { return row->sort_key < sort_key; };
  const DirtySet::Rows& dirty = dirty_.sorted_key_rows(bucket);
  const auto first = std::lower_bound(dirty.begin(), dirty.end(), from, before);
  const DirtySet::Bucket* flushing = flushed ? flushed->bucket(bucket) : nullptr;
  if (!flushing || flushing->keys.empty()) {
    auto end = first + static_cast<ptrdiff_t>(std::min(count, static_cast<size_t>(dirty.end() - first)));
    while (end != first && end != dirty.end() &&
           scan_position((*end)->sort_key) == scan_position((*(end - 1))->sort_key)) {
      ++end;
    }
    return {first, end == dirty.end() ? end : end + 1};
  }
  std::vector<TableRow*> rows(first, dirty.end());
  for (TableRow* row : flushing->keys) {
    if (!row->has(TableRow::kReplaced) && row->sort_key >= from) rows.push_back(row);
  }
  std::sort(rows.begin(), rows.end(), in_key_order);
  return rows;
}

void Keyspace::scan(Database database, uint64_t position, size_t count, int64_t now_ms, std::vector<ScannedKey>& out,
                    uint64_t& next) {
  // Rows of a flush that failed are dirty again; one that succeeded is in LMDB.
  while (flushing_ && flushing_->done() && !flushing_->result() && finish_flush()) {
  }
  // Asked before the view is opened: a flush that ends meanwhile may not be in the view, and its rows then count. Where
  // both have a row, it is one.
  const FlushJob* const flushed = flushing_ && !flushing_->done() ? flushing_.get() : nullptr;
  Result<std::unique_ptr<ReadView>> view = store_.read();
  CHECK(view.ok(), view.error().message);
  const uint64_t from = first_sort_key_at(database, position);
  // Not voided(): what a job that has ended wrote behind its clear is only there.
  const bool erased = cleared_[database] || (flushed && flushed->cleared[database]);
  StoredRows stored(**view, erased ? kEnd : from);
  size_t visited = 0;
  uint64_t last = kEnd;
  ElementKind kind;
  for (size_t bucket = DirtySet::bucket_of(from); bucket / DirtySet::kBucketsPerDatabase == database; ++bucket) {
    const std::vector<TableRow*> rows = changed_rows(bucket, from, count - std::min(visited, count), flushed);
    for (size_t i = 0;;) {
      const bool in_bucket = stored.sort_key() != kEnd && DirtySet::bucket_of(stored.sort_key()) == bucket;
      const uint64_t at = std::min(i < rows.size() ? rows[i]->sort_key : kEnd, in_bucket ? stored.sort_key() : kEnd);
      if (at == kEnd) break;
      if (visited >= count && scan_position(at) != last) {
        next = scan_position(at);
        return;
      }
      last = scan_position(at);
      const size_t first = i;
      const bool shown = now_ms == kEverything || lost_.empty() || !lost_.contains(at);
      for (; i < rows.size() && rows[i]->sort_key == at; ++i, ++visited) {
        if (shown && visible(rows[i]->payload(), now_ms, kind)) out.push_back({std::string(rows[i]->key()), kind});
      }
      for (; stored.sort_key() == at; stored.next(), ++visited) {
        const StoredRow row = stored.row();
        const auto same = [&](const TableRow* changed) { return changed->key() == row.id; };
        if (std::any_of(rows.begin() + static_cast<ptrdiff_t>(first), rows.begin() + static_cast<ptrdiff_t>(i), same)) {
          continue;
        }
        if (shown && visible(row.payload, now_ms, kind)) out.push_back({std::string(row.id), kind});
      }
    }
  }
  next = 0;
}

bool Keyspace::expired_keys(int64_t now_ms, size_t count, std::vector<std::pair<Database, std::string>>& out,
                            KeyFilter skip) try {
  constexpr size_t kMaxNameBytes = 1 << 20;
  constexpr size_t kEntriesPerKey = 4;  // LMDB's index also names keys that have changed since the flush
  size_t name_bytes = 0;
  const auto take = [&](Database database, std::string_view name) {
    if (skip(database, name)) return true;
    if (out.size() >= count || name_bytes >= kMaxNameBytes) return false;
    name_bytes += name.size();
    out.emplace_back(database, name);
    return true;
  };
  return take_unflushed_expired(now_ms, take) < now_ms ||
         take_stored_expired(now_ms, count * kEntriesPerKey, take) < now_ms;
} catch (const DamagedData&) {
  return false;  // the rest expires after the salvage
}

int64_t Keyspace::next_expiry_ms(int64_t now_ms) try {
  constexpr size_t kMaxEntries = 256;
  const auto refuse = [](Database, std::string_view) { return false; };
  return std::min(take_unflushed_expired(now_ms, refuse), take_stored_expired(now_ms, kMaxEntries, refuse));
} catch (const DamagedData&) {
  return now_ms;
}

int64_t Keyspace::take_unflushed_expired(int64_t now_ms, KeyFilter take) {
  for (auto it = expiry_.begin(); it != expiry_.end();) {
    if (it->first >= now_ms) return it->first;
    bool due = false;
    bool refused = false;
    keys_.for_each_at(it->second, [&](const TableRow* row) {
      if (row->absent() || lost_.contains(row->sort_key)) return;
      const KeyInfo key = info(*row, now_ms);
      if (key.expire_at_ms != it->first || !key.expired) return;
      due = true;
      refused |= !take(sort_key_database(row->sort_key), row->key());
    });
    if (refused) return it->first;
    // An entry that its key has outlived (a later version gave it a new life) would be met again and again.
    it = due ? std::next(it) : expiry_.erase(it);
  }
  return INT64_MAX;
}

int64_t Keyspace::take_stored_expired(int64_t now_ms, size_t max_entries, KeyFilter take) {
  Result<std::unique_ptr<ReadView>> view = store_.read();
  CHECK(view.ok(), view.error().message);
  // LMDB's row, if it is current and has expired.
  const auto expired_row = [&](std::string_view row_key) -> std::optional<StoredRow> {
    const auto value = (*view)->get(Table::kKeys, row_key);
    if (!value) return std::nullopt;
    const Result<StoredRow> row = decode_row(row_key, *value);
    CHECK(row.ok(), row.error().message);
    const Database database = sort_key_database(row->word);
    if (voided(database) || lost_.contains(row->word)) return std::nullopt;
    const TableRow* const cached = keys_.find(database, row->id, hash64(row->id));
    if (cached && cached->has(TableRow::kDirty)) return std::nullopt;  // expiry_ has its TTL
    return info(row->payload, now_ms).expired ? std::optional(*row) : std::nullopt;
  };
  const auto cursor = (*view)->cursor(Table::kExpiry);
  for (bool more = cursor->seek(expiry_position_); more; more = cursor->next(), --max_entries) {
    const Result<StoredRow> entry = decode_row(cursor->key(), cursor->value());
    CHECK(entry.ok(), entry.error().message);
    const auto expire_at_ms = static_cast<int64_t>(entry->word);
    if (expire_at_ms >= now_ms || max_entries == 0) return expire_at_ms;
    std::string position = std::exchange(expiry_position_, std::string(cursor->key()) + '\0');  // also if it is damaged
    const std::optional<StoredRow> row = expired_row(entry->id);
    if (!row || take(sort_key_database(row->word), row->id)) continue;
    expiry_position_ = std::move(position);
    return expire_at_ms;
  }
  return INT64_MAX;
}

}  // namespace capstan::lmdb_store
