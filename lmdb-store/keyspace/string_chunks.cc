#include "lmdb-store/keyspace/string_chunks.h"

#include <algorithm>
#include <cstring>

#include "lmdb-store/rows/outline_form.h"
#include "quorum/model/long_string.h"

namespace capstan::lmdb_store {

std::string chunk_row_key(uint64_t generation, uint32_t chunk) {
  std::string key(12, '\0');  // short enough to need no allocation
  store_be64(key.data(), generation);
  const auto id = chunk_id(chunk);
  std::memcpy(key.data() + 8, id.data(), id.size());
  return key;
}

void StringChunks::fail_missing() const { rows_.store().fail_damaged("a chunk of a string is missing"); }

bool StringChunks::read(const StringForm& form, uint64_t offset, uint64_t size, std::string& out,
                        std::vector<WantedRow>& missing) {
  const uint64_t end = std::min(form.size, offset + std::min(size, form.size));
  const size_t missing_before = missing.size();
  for (uint64_t at = offset; at < end;) {
    const auto index = static_cast<uint32_t>(at / kChunkBytes);
    const uint64_t begin = uint64_t{index} * kChunkBytes;
    const uint64_t until = std::min(end, begin + kChunkBytes);
    const std::string key = chunk_row_key(form.generation, index);
    const FoundRow found = rows_.find_element(key);
    if (found.presence == Presence::kUnknown) {
      missing.push_back({true, 0, key});
    } else {
      if (!found.row || found.row->payload().size() < until - begin) fail_missing();
      if (missing.size() == missing_before) out.append(found.row->payload().substr(at - begin, until - at));
    }
    at = until;
  }
  return missing.size() == missing_before;
}

void StringChunks::find_missing(uint64_t generation, uint32_t first, uint32_t end, std::vector<WantedRow>& missing) {
  if (rows_.reads_at_once()) return;
  for (uint32_t index = first; index < end; ++index) {
    const std::string key = chunk_row_key(generation, index);
    if (rows_.find_element(key).presence == Presence::kUnknown) missing.push_back({true, 0, key});
  }
}

std::string_view StringChunks::load(uint64_t generation, uint32_t index, uint64_t min_bytes) {
  const TableRow* const row = rows_.load_element(chunk_row_key(generation, index));
  const std::string_view bytes = row != nullptr ? row->payload() : std::string_view();
  if (bytes.size() < min_bytes) fail_missing();
  return bytes;
}

void StringChunks::write(uint64_t generation, std::string_view value, size_t bucket) {
  for (uint32_t index = 0; !value.empty(); ++index) {
    const std::string_view piece = value.substr(0, kChunkBytes);
    value.remove_prefix(piece.size());
    TableRow* const row = rows_.write_element(nullptr, chunk_row_key(generation, index), piece.size(), bucket);
    piece.copy(row->payload_data(), piece.size());
  }
}

void StringChunks::splice(StringForm& form, uint64_t offset, std::string_view bytes, size_t bucket) {
  const uint64_t end = offset + bytes.size();
  for (uint64_t at = std::min(offset, form.size); at < end;) {
    const auto index = static_cast<uint32_t>(at / kChunkBytes);
    const uint64_t begin = uint64_t{index} * kChunkBytes;
    const uint64_t until = std::min(end, begin + kChunkBytes);
    const std::string key = chunk_row_key(form.generation, index);
    TableRow* const row = rows_.load_element(key);
    const size_t old_size = row ? row->payload().size() : 0, size = std::max(old_size, until - begin);
    if (begin + old_size < std::min(form.size, until)) fail_missing();
    const std::string moved(row && !rows_.writes_in_place(*row, size) ? row->payload() : std::string_view());
    char* const piece = rows_.write_element(row, key, size, bucket)->payload_data();
    moved.copy(piece, moved.size());
    std::fill(piece + old_size, piece + size, '\0');
    if (const uint64_t from = std::max(at, offset); from < until)
      bytes.copy(piece + (from - begin), until - from, from - offset);
    at = until;
  }
  form.size = std::max(form.size, end);
}

bool StringChunks::replace(uint64_t generation, uint32_t index, std::string_view bytes, size_t bucket) {
  const std::string key = chunk_row_key(generation, index);
  TableRow* const old = rows_.load_element(key);
  const bool was_absent = old == nullptr || old->absent();
  bytes.copy(rows_.write_element(old, key, bytes.size(), bucket)->payload_data(), bytes.size());
  return was_absent;
}

std::vector<TableRow*> StringChunks::cached(const TableRow& key_row) const {
  const StringRows stored = string_rows(key_row.payload()).value_or(StringRows{});
  std::vector<TableRow*> found;
  const auto add = [&](uint32_t index) {
    if (TableRow* const row = rows_.cached_element(chunk_row_key(stored.generation, index))) found.push_back(row);
  };
  for (uint32_t i = 0; i * kChunkBytes < stored.base_size; ++i) add(i);
  for (uint32_t i = 0; stored.patch_rows != 0 && i * LongString::kBlockBytes < stored.size; ++i)
    add(kFirstPatchRow + i);
  return found;
}

void StringChunks::drop(const TableRow& key_row) {
  for (TableRow* const row : cached(key_row)) {
    if (row->has(TableRow::kDirty)) {
      const std::string key(row->key());  // the write may free the row
      rows_.write_element(row, key, 0, DirtySet::bucket_of(key_row.sort_key));
    } else {
      rows_.forget(row);
    }
  }
}

void StringChunks::forget(const TableRow& key_row) {
  for (TableRow* const row : cached(key_row)) rows_.forget(row);
}

}  // namespace capstan::lmdb_store
