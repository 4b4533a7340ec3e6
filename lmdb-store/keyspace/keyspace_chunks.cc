// Long strings: chunks of 64 KiB in element rows, named by the key row's generation.
#include <algorithm>

#include "base/check.h"
#include "base/hash.h"
#include "base/slot.h"
#include "lmdb-store/backend/lmdb_environment.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "lmdb-store/keyspace/stored_string.h"

namespace capstan::lmdb_store {

std::string chunk_row_key(uint64_t generation, uint32_t chunk) {
  std::string key(12, '\0');
  store_be64(key.data(), generation);
  const auto id = chunk_id(chunk);
  std::memcpy(key.data() + 8, id.data(), id.size());
  return key;
}

// The chunk's row; nullptr if it is in no place.
TableRow* Keyspace::chunk(uint64_t generation, uint32_t index) {
  const std::string key = chunk_row_key(generation, index);
  const uint64_t hash = hash64(key);
  TableRow* row = elements_.find(static_cast<uint8_t>(generation >> 56), key, hash);
  return row || complete_ ? row : read_element_row(key, hash);
}

void Keyspace::write_chunks(uint64_t generation, std::string_view value, size_t bucket) {
  for (uint32_t index = 0; !value.empty(); ++index) {
    const std::string_view piece = value.substr(0, kChunkBytes);
    value.remove_prefix(piece.size());
    const std::string key = chunk_row_key(generation, index);
    TableRow* row = writable(elements_, nullptr, generation, key, hash64(key), piece.size(), bucket);
    std::memcpy(row->payload_data(), piece.data(), piece.size());
  }
}

// Writes bytes at offset, with zero bytes up to there if the value is shorter. form.size grows with it.
void Keyspace::splice_chunks(StringForm& form, uint64_t offset, std::string_view bytes, size_t bucket) {
  const uint64_t end = offset + bytes.size();
  // From the end of what there is, where a gap is to be filled.
  for (uint64_t at = std::min(offset, form.size); at < end;) {
    const auto index = static_cast<uint32_t>(at / kChunkBytes);
    const uint64_t begin = uint64_t{index} * kChunkBytes;
    const uint64_t until = std::min(end, begin + kChunkBytes);
    const std::string key = chunk_row_key(form.generation, index);
    TableRow* row = chunk(form.generation, index);
    const size_t old_size = row ? row->payload_bytes : 0, size = std::max(old_size, until - begin);
    if (begin + old_size < std::min(form.size, until)) store_.fail_damaged("a chunk of a string is missing");
    const bool moves = row && (in_flush(*row) || !row->fits(size));
    const std::string moved(moves ? row->payload() : std::string_view());
    char* const piece = writable(elements_, row, form.generation, key, hash64(key), size, bucket)->payload_data();
    moved.copy(piece, moved.size());
    std::fill(piece + old_size, piece + size, '\0');
    if (const uint64_t from = std::max(at, offset); from < until)
      bytes.copy(piece + (from - begin), until - from, from - offset);
    at = until;
  }
  form.size = std::max(form.size, end);
}

std::vector<TableRow*> Keyspace::cached_chunks(const TableRow& key_row) {
  const StringRows stored = string_rows(key_row.payload()).value_or(StringRows{});
  std::vector<TableRow*> found;
  const auto add = [&](uint32_t index) {
    const std::string key = chunk_row_key(stored.generation, index);
    if (TableRow* const row = elements_.find(static_cast<uint8_t>(key[0]), key, hash64(key))) found.push_back(row);
  };
  for (uint32_t i = 0; i * kChunkBytes < stored.base_size; ++i) add(i);
  for (uint32_t i = 0; stored.patch_rows != 0 && i * LongString::kBlockBytes < stored.size; ++i)
    add(kFirstPatchRow + i);
  return found;
}

// The chunks of a value that is no more. The flush that writes the key row erases them from LMDB.
void Keyspace::drop_chunks(const TableRow& key_row) {
  for (TableRow* const row : cached_chunks(key_row)) {
    if (row->has(TableRow::kDirty)) {
      const std::string key(row->key());
      writable(elements_, row, row->sort_key, key, hash64(key), 0, DirtySet::bucket_of(key_row.sort_key));
    } else {
      forget_row(elements_, row);
    }
  }
}

bool Keyspace::writes_outlines() const {
  const auto* const environment = dynamic_cast<const LmdbEnvironment*>(&store_);
  return environment == nullptr || environment->has_checksums();
}

// Returns false if the effect is left to the general join.
bool Keyspace::join_long_string(Target& target, const KeyEffect& effect, const RecordHead& head, Replay replay) {
  if (!StoredString::can_open(*this, target.row)) return false;
  StoredString string(*this, *target.row);
  if (replay == Replay::kYes && contains(string.outline(), head.dot)) return true;
  if (effect.remove) {
    KeyState rest = string.outline();
    rest.apply_clear(head.context);
    if (rest.exists()) return false;
    store_state(target, rest, applied_);
    join_key(effect, head, replay);
    return true;
  }
  if (!string.join(effect, head, replay)) return false;
  store_outline(target, string, standing(target.row, target.hash));
  return true;
}

bool Keyspace::store_as_long_string(Target& target, const KeyState& state, const RowStanding& before) {
  if (!LongString::can_hold(state) || !writes_outlines()) return false;
  const uint64_t sort = sort_key(target.database, slot_of(target.key), target.hash);
  StoredString string(*this, next_generation_++, DirtySet::bucket_of(sort));
  string.assign(state);
  store_outline(target, string, before);
  return true;
}

void Keyspace::store_outline(Target& target, const StoredString& string, const RowStanding& before) {
  if (StringForm form; compact(string.outline(), form)) {
    form.shape |= kShapeChunked;
    form.generation = string.rows().generation;
    form.size = string.size();
    return store_form(target, form, before);
  }
  payload_.clear();
  Encoder out(payload_);
  write_outline_head(string.rows(), out);
  string.outline().encode(out);
  store_payload(target, payload_, before, standing_of(payload_, target.hash, logs_));
}

bool Keyspace::read_chunks(const StringForm& form, uint64_t offset, uint64_t size, std::string& out,
                           std::vector<WantedRow>& missing) {
  const uint64_t end = std::min(form.size, offset + std::min(size, form.size));
  const size_t wanted_before = missing.size();
  for (uint64_t at = offset; at < end;) {
    const auto index = static_cast<uint32_t>(at / kChunkBytes);
    const uint64_t begin = uint64_t{index} * kChunkBytes;
    const uint64_t until = std::min(end, begin + kChunkBytes);
    const Found found = find_element(form.generation, index);
    if (found.presence == Presence::kUnknown) {
      missing.push_back(WantedRow{true, 0, chunk_row_key(form.generation, index)});
    } else {
      if (!found.row || found.row->payload_bytes < until - begin) store_.fail_damaged("a chunk of a string is missing");
      if (missing.size() == wanted_before) out.append(found.row->payload().substr(at - begin, until - at));
    }
    at = until;
  }
  return missing.size() == wanted_before;
}

}  // namespace capstan::lmdb_store
