#include "server/eval/row_reader.h"

#include <algorithm>
#include <utility>

namespace capstan {

void RowReader::request(const KeyRef& key) { missing_.push_back({false, key.database, std::string(key.name)}); }

void RowReader::read_missing() {
  if (sets_aside()) throw lmdb_store::ColdData{};
  keyspace_.rows().read_now(missing_);
}

void RowReader::decode(const lmdb_store::TableRow& row, KeyState& out) {
  while (!keyspace_.reader().decode(row, out, missing_)) read_missing();
}

void RowReader::expect_read(ChangedString& string, uint64_t offset, uint64_t size) {
  lmdb_store::WantedRows chunks;
  if (!lmdb_store::ColdReadScope::is_open() || string.resident(offset, size, chunks)) return;
  if (!sets_aside()) return keyspace_.rows().throw_if_any_cold(chunks);
  request_all(std::move(chunks));
  throw lmdb_store::ColdData{};
}

// A range that would displace much of the cache bypasses it.
void RowReader::read_chunks(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out) {
  constexpr uint64_t kAlwaysCachedBytes = 4 << 20;
  size = std::min(size, form.size - std::min(form.size, offset));
  out.reserve(out.size() + size);
  const bool is_huge = size > std::max(kAlwaysCachedBytes, keyspace_.memory().current_limit() / 4);
  if (!is_huge || (sets_aside() && !keyspace_.rows().reads_at_once())) return append_chunks(form, offset, size, out);
  read_uncached(form, offset, size, out);
}

void RowReader::append_chunks(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out) {
  const size_t start = out.size();
  while (!keyspace_.chunks().read(form, offset, size, out, missing_)) {
    out.resize(start);
    read_missing();
  }
}

// Precondition: missing rows are read on this thread.
void RowReader::read_uncached(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out) {
  using lmdb_store::kChunkBytes;
  lmdb_store::RowCache& rows = keyspace_.rows();
  for (const uint64_t end = offset + size; offset < end;) {
    const uint64_t index = offset / kChunkBytes;
    const uint64_t piece = std::min(end, (index + 1) * kChunkBytes) - offset;
    const std::string key = lmdb_store::chunk_row_key(form.generation, static_cast<uint32_t>(index));
    const bool was_cached = rows.cached_element(key) != nullptr;
    append_chunks(form, offset, piece, out);
    if (!was_cached) unload(rows.cached_element(key));
    offset += piece;
  }
}

// Unlike an eviction, this only restores the state from before the read. So it is safe during a flush too.
void RowReader::unload(lmdb_store::TableRow* row) {
  if (row != nullptr && !row->absent() && !row->has(lmdb_store::TableRow::kDirty)) keyspace_.rows().forget(row);
}

bool RowReader::request_all(lmdb_store::WantedRows wanted) {
  for (lmdb_store::WantedRow& row : wanted) missing_.push_back(std::move(row));
  return !wanted.empty();
}

}  // namespace capstan
