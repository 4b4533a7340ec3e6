#include "server/eval/row_reader.h"

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace capstan {

void RowReader::request(const KeyRef& key) { missing_.push_back({false, key.database, std::string(key.name)}); }

bool RowReader::decode(const lmdb_store::TableRow& row, KeyState& out) {
  while (!keyspace_.reader().decode(row, out, missing_)) {
    if (!at_once_) return false;
    keyspace_.rows().read_now(missing_);
  }
  return true;
}

bool RowReader::can_read(ChangedString& string, uint64_t offset, uint64_t size) {
  if (!at_once_) return string.resident(offset, size, missing_);
  if (lmdb_store::WantedRows pieces; lmdb_store::ColdReadScope::is_open() && !string.resident(offset, size, pieces))
    keyspace_.rows().throw_if_any_cold(pieces);
  return true;
}

// A range that would displace much of the cache bypasses it.
bool RowReader::read_chunks(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out) {
  constexpr uint64_t kAlwaysCachedBytes = 4 << 20;
  size = std::min(size, form.size - std::min(form.size, offset));
  out.reserve(out.size() + size);
  const bool is_huge = size > std::max(kAlwaysCachedBytes, keyspace_.memory().current_limit() / 4);
  if (!is_huge || !(at_once_ || keyspace_.rows().reads_at_once())) return append_chunks(form, offset, size, out);
  read_uncached(form, offset, size, out);
  return true;
}

bool RowReader::append_chunks(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out) {
  const size_t start = out.size();
  while (!keyspace_.chunks().read(form, offset, size, out, missing_)) {
    if (!at_once_) return false;
    out.resize(start);
    keyspace_.rows().read_now(missing_);
  }
  return true;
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
    CHECK(append_chunks(form, offset, piece, out));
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
