#include "lmdb-store/keyspace/key_scanner.h"

#include <algorithm>
#include <memory>
#include <span>

#include "base/check.h"

namespace capstan::lmdb_store {

namespace {

constexpr uint64_t kNoSortKey = UINT64_MAX;

// Walks LMDB's key rows.
class StoredRows {
 public:
  StoredRows(ReadView& view, uint64_t from) : cursor_(view.cursor(Table::kKeys)) {
    moved(cursor_->seek(word_prefix(from)));
  }
  uint64_t sort_key() const { return sort_key_; }
  uint64_t sort_key_in(size_t bucket) const {
    return sort_key_ != kNoSortKey && DirtySet::bucket_of(sort_key_) == bucket ? sort_key_ : kNoSortKey;
  }
  StoredRow row() const {
    const Result<StoredRow> row = decode_row(key_, cursor_->value());
    CHECK(row.ok(), row.error().message);
    return *row;
  }
  // Unless the name is long, this does not read the value, which would have to be verified and perhaps decompressed.
  bool is_among(std::span<TableRow* const> rows) const {
    if (rows.empty()) return false;
    const std::string_view name = key_.size() < kMaxKeyBytes ? key_.substr(sizeof sort_key_) : row().id;
    return std::ranges::any_of(rows, [name](const TableRow* other) { return other->key() == name; });
  }
  void next() { moved(cursor_->next()); }

 private:
  void moved(bool valid) {
    key_ = valid ? cursor_->key() : std::string_view();
    sort_key_ = valid ? load_be64(key_.data()) : kNoSortKey;
  }

  std::unique_ptr<Cursor> cursor_;
  std::string_view key_;
  uint64_t sort_key_ = kNoSortKey;
};

bool has_whole_value(std::string_view payload) {
  if (StringForm text; parse_string_form(payload, text)) return !text.has(kShapeChunked);
  CollectionForm form;
  return parse_collection_form(payload, form) && !form.large;
}

}  // namespace

void KeyScanner::add_if_visible(const StoredRow& row, int64_t now_ms, std::vector<ScannedKey>& out) const {
  if (row.payload.empty()) return;
  if (now_ms == kEverything)
    return out.push_back(
        {.name = std::string(row.id), .value_bytes = has_whole_value(row.payload) ? row.payload.size() : 0});
  if (!lost_.empty() && lost_.contains(row.word)) return;
  const KeyInfo key = reader_.info(row.payload, now_ms);
  if (!key.exists || key.expired) return;
  ScannedKey& added = out.emplace_back();  // filled in place, because moving its strings costs as much as the rest
  added.name.append(row.id);
  added.kind = key.kind;
  added.expire_at_ms = key.expire_at_ms;
  added.first_deadline_ms = key.first_deadline_ms;
}

// A bucket's unflushed rows from a sort key on, in key order, including absent ones. Returns at least `count` if there
// are as many, all rows at the last one's position, and one more. The limit matters because keys with a common hash tag
// share a bucket.
std::vector<TableRow*> KeyScanner::changed_rows(size_t bucket, uint64_t from, size_t count, const FlushJob* running) {
  const auto before = [](const TableRow* row, uint64_t sort_key) { return row->sort_key < sort_key; };
  const DirtySet::Rows& dirty = rows_.dirty().sorted_key_rows(bucket);
  // Each step of a search waits for memory, and only the first bucket of a scan needs one.
  const bool is_first_bucket = bucket == DirtySet::bucket_of(from);
  const auto first = is_first_bucket ? std::lower_bound(dirty.begin(), dirty.end(), from, before) : dirty.begin();
  const DirtySet::Bucket* flushing = running ? running->bucket(bucket) : nullptr;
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

void KeyScanner::scan(Database database, uint64_t position, size_t count, int64_t now_ms, std::vector<ScannedKey>& out,
                      uint64_t& next, std::optional<uint64_t> payload_bytes) {
  // Asked before the view opens: the view may lack the rows of a job that ends in between.
  const FlushJob* const running = flusher_.running_job();
  const std::unique_ptr<ReadView> view = rows_.open_view();
  const uint64_t from = first_sort_key_at(database, position);
  // Not ignores_store(): the rows that a finished job wrote after its clear are found only in LMDB.
  const bool cleared = rows_.cleared(database) || (running && running->cleared[database]);
  StoredRows stored(*view, cleared ? kNoSortKey : from);
  constexpr uint64_t kMaxNameBytes = 4 << 20;
  constexpr size_t kRowsAhead = 8;  // a processor drops prefetches if it has too many at once
  constexpr size_t kMaxReservedKeys = 2048;
  if (out.empty()) out.reserve(std::min(count, kMaxReservedKeys) + 1);
  size_t visited = 0;
  uint64_t name_bytes = 0;
  uint64_t last_position = UINT64_MAX;
  for (size_t bucket = DirtySet::bucket_of(from); bucket / DirtySet::kBucketsPerDatabase == database; ++bucket) {
    // Most buckets have no unflushed rows, and those of a small database often have no rows at all.
    const bool has_changes = !rows_.dirty().key_rows(bucket).empty() || (running && running->bucket(bucket));
    if (!has_changes && stored.sort_key_in(bucket) == kNoSortKey) continue;
    const std::vector<TableRow*> changed =
        has_changes ? changed_rows(bucket, from, count - std::min(visited, count), running) : std::vector<TableRow*>();
    for (size_t i = 0, prefetched = 0;;) {
      for (; prefetched < std::min(i + kRowsAhead, changed.size()); ++prefetched) changed[prefetched]->prefetch();
      const uint64_t at = std::min(i < changed.size() ? changed[i]->sort_key : kNoSortKey, stored.sort_key_in(bucket));
      if (at == kNoSortKey) break;
      if ((visited >= count || payload_bytes == 0 || name_bytes >= kMaxNameBytes) &&
          scan_position(at) != last_position) {
        next = scan_position(at);
        return;
      }
      last_position = scan_position(at);
      const size_t first = i;
      for (; i < changed.size() && changed[i]->sort_key == at; ++i, ++visited) {
        name_bytes += changed[i]->key().size();
        add_if_visible({at, changed[i]->key(), changed[i]->payload()}, now_ms, out);
      }
      for (; stored.sort_key() == at; stored.next(), ++visited) {
        if (stored.is_among(std::span(changed).subspan(first, i - first))) continue;
        const StoredRow row = stored.row();
        name_bytes += row.id.size();
        add_if_visible(row, now_ms, out);
        if (!payload_bytes || row.payload.empty()) continue;
        out.back().payload = row.payload;
        *payload_bytes -= std::min(*payload_bytes, row.payload.size());
      }
    }
  }
  next = 0;
}

void KeyScanner::for_each_key(SortKeyRange range, absl::FunctionRef<void(Database, std::string_view)> visit) {
  constexpr uint64_t kKeysPerScan = 16;
  const Database database = sort_key_database(range.first);
  const uint64_t count = std::min(kKeysPerScan, range.last - range.first + 1);
  uint64_t position = scan_position(range.first);
  do {
    std::vector<ScannedKey> found;
    scan(database, position, count, kEverything, found, position);
    for (const ScannedKey& key : found) {
      const uint64_t sort = SortKeyRange::of_key(database, key.name).first;
      if (range.first <= sort && sort <= range.last) visit(database, key.name);
    }
  } while (position != 0 && position <= scan_position(range.last));
}

}  // namespace capstan::lmdb_store
