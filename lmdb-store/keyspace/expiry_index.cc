#include "lmdb-store/keyspace/expiry_index.h"

#include <algorithm>
#include <iterator>

#include "base/check.h"
#include "base/hash.h"

namespace capstan::lmdb_store {

void ExpiryIndex::update(uint64_t sort_key, int64_t before_ms, int64_t after_ms) {
  const bool changed = before_ms != after_ms;
  if (changed && before_ms != kNeverExpires) unflushed_.erase({before_ms, sort_key});
  if (after_ms == kNeverExpires) return;
  unflushed_.emplace(after_ms, sort_key);  // also if it is unchanged, because the row may have been clean
  ttl_writes_ += changed;
}

void ExpiryIndex::note_flushed(const TableRow& row) {
  if (unflushed_.empty()) return;
  StringForm form;
  const int64_t expire_at_ms =
      parse_string_form(row.payload(), form) ? form.expire_at_ms : standing_of(row.payload(), 0, logs_).expire_at_ms;
  if (expire_at_ms == kNeverExpires) return;
  unflushed_.erase({expire_at_ms, row.sort_key});
  std::string from(8, '\0');
  store_be64(from.data(), static_cast<uint64_t>(expire_at_ms));
  if (from < position_) position_ = std::move(from);
}

void ExpiryIndex::drop_databases(DatabaseSet databases) {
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
  return take_unflushed(now_ms, take) < now_ms || take_stored(now_ms, count * kEntriesPerKey, take) < now_ms;
} catch (const DamagedData&) {
  return false;  // the rest expires after the salvage
}

int64_t ExpiryIndex::next_expiry_ms(int64_t now_ms) try {
  constexpr size_t kMaxEntries = 256;
  const auto refuse = [](Database, std::string_view) { return false; };
  return std::min(take_unflushed(now_ms, refuse), take_stored(now_ms, kMaxEntries, refuse));
} catch (const DamagedData&) {
  return now_ms;
}

bool ExpiryIndex::any_between(int64_t from_ms, int64_t end_ms) const {
  const auto unflushed = unflushed_.lower_bound({from_ms, 0});
  if (unflushed != unflushed_.end() && unflushed->first < end_ms) return true;
  std::string from(8, '\0');
  store_be64(from.data(), static_cast<uint64_t>(from_ms));
  const std::unique_ptr<ReadView> view = rows_.open_view();
  const auto cursor = view->cursor(Table::kExpiry);
  for (bool more = cursor->seek(from); more; more = cursor->next()) {
    const Result<StoredRow> entry = decode_row(cursor->key(), cursor->value());
    CHECK(entry.ok(), entry.error().message);
    if (static_cast<int64_t>(entry->word) >= end_ms) return false;
    if (read_if_expired(*view, entry->id, end_ms)) return true;
  }
  return false;
}

int64_t ExpiryIndex::take_unflushed(int64_t now_ms, KeyFilter take) {
  for (auto it = unflushed_.begin(); it != unflushed_.end();) {
    if (it->first >= now_ms) return it->first;
    bool due = false;
    bool refused = false;
    rows_.key_rows().for_each_at(it->second, [&](const TableRow* row) {
      if (row->absent() || lost_.contains(row->sort_key)) return;
      const KeyInfo key = reader_.info(*row, now_ms);
      if (key.expire_at_ms != it->first || !key.expired) return;
      due = true;
      refused |= !take(sort_key_database(row->sort_key), row->key());
    });
    if (refused) return it->first;
    // A key with a version younger than its TTL does not expire. Its entry would be visited again and again.
    it = due ? std::next(it) : unflushed_.erase(it);
  }
  return INT64_MAX;
}

// Returns LMDB's row if it is current and has expired.
std::optional<StoredRow> ExpiryIndex::read_if_expired(ReadView& view, std::string_view row_key, int64_t now_ms) const {
  const auto value = view.get(Table::kKeys, row_key);
  if (!value) return std::nullopt;
  const Result<StoredRow> row = decode_row(row_key, *value);
  CHECK(row.ok(), row.error().message);
  const Database database = sort_key_database(row->word);
  if (rows_.ignores_store(database) || lost_.contains(row->word)) return std::nullopt;
  const TableRow* const cached = rows_.key_rows().find(database, row->id, hash64(row->id));
  if (cached && cached->has(TableRow::kDirty)) return std::nullopt;  // unflushed_ has its TTL
  return reader_.info(row->payload, now_ms).expired ? std::optional(*row) : std::nullopt;
}

int64_t ExpiryIndex::take_stored(int64_t now_ms, size_t max_entries, KeyFilter take) {
  const std::unique_ptr<ReadView> view = rows_.open_view();
  const auto cursor = view->cursor(Table::kExpiry);
  for (bool more = cursor->seek(position_); more; more = cursor->next(), --max_entries) {
    const Result<StoredRow> entry = decode_row(cursor->key(), cursor->value());
    CHECK(entry.ok(), entry.error().message);
    const auto expire_at_ms = static_cast<int64_t>(entry->word);
    if (expire_at_ms >= now_ms || max_entries == 0) return expire_at_ms;
    // Advances first, so that a damaged row is not read again.
    std::string previous = std::exchange(position_, std::string(cursor->key()) + '\0');
    const std::optional<StoredRow> row = read_if_expired(*view, entry->id, now_ms);
    if (!row || take(sort_key_database(row->word), row->id)) continue;
    position_ = std::move(previous);
    return expire_at_ms;
  }
  return INT64_MAX;
}

}  // namespace capstan::lmdb_store
