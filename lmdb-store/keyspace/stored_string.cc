#include "lmdb-store/keyspace/stored_string.h"

#include <algorithm>

#include "base/check.h"
#include "base/hash.h"
#include "quorum/model/element_value.h"

namespace capstan::lmdb_store {

KeyState string_state(const StringForm& form, const LogDictionary& logs) {
  ElementState text;
  Version& version = text.versions.emplace_back();
  version.dot = Dot{logs.at(form.dot.log), form.dot.number};
  version.hlc = form.hlc;
  version.additive = form.has(kShapeAdditive);
  version.origin = form.origin();
  version.value = form.value;
  if (form.has(kShapeAmended)) version.amendments.push_back(Amendment{version.dot.log, form.amended_last, {}});
  KeyState state;
  state.add(std::move(text));
  if (form.has(kShapeTtl)) {
    Version ttl;
    ttl.dot = Dot{logs.at(form.ttl_dot.log), form.ttl_dot.number};
    ttl.hlc = form.ttl_hlc;
    append_time(form.expire_at_ms, ttl.value);
    state.add(ElementState{ElementKind::kTtl, {}, {std::move(ttl)}});
  }
  return state;
}

bool StoredString::can_open(const Keyspace& keyspace, const TableRow* row) {
  return row != nullptr && string_rows(row->payload()) && keyspace.writes_outlines();
}

StoredString::StoredString(Keyspace& keyspace, const TableRow& row)
    : keyspace_(&keyspace), bucket_(DirtySet::bucket_of(row.sort_key)) {
  const StringRows stored = string_rows(row.payload()).value();
  generation_ = stored.generation;
  base_size_ = stored.base_size;
  size_ = stored.size;
  patch_rows_ = stored.patch_rows;
  if (StringForm form; parse_string_form(row.payload(), form)) {
    outline_ = string_state(form, keyspace.logs());
  } else {
    Decoder in = key_state_decoder(row.payload());
    CHECK(KeyState::decode(in, outline_) && in.done(), "a key row is malformed");
  }
}

bool StoredString::resident(uint64_t offset, uint64_t count, std::vector<WantedRow>& missing) {
  if (offset >= size_ || keyspace_->reads_at_once()) return true;
  const size_t before = missing.size();
  const auto want = [&](uint32_t first_row, uint64_t row_bytes, uint64_t until) {
    for (auto i = static_cast<uint32_t>(offset / row_bytes); i * row_bytes < until; ++i) {
      if (keyspace_->find_element(generation_, first_row + i).presence != Keyspace::Presence::kUnknown) continue;
      missing.push_back({true, 0, chunk_row_key(generation_, first_row + i)});
    }
  };
  const uint64_t end = offset + std::min(count, size_ - offset);
  want(0, kChunkBytes, std::min(end, base_size_));
  if (patch_rows_ != 0) want(kFirstPatchRow, kBlockBytes, end);
  return missing.size() == before;
}

void StoredString::read_base(uint64_t offset, std::span<char> out) {
  for (uint64_t at = offset, end = std::min(offset + out.size(), base_size_); at < end;) {
    const uint64_t skipped = at % kChunkBytes, count = std::min(end - at, kChunkBytes - skipped);
    const TableRow* const row = keyspace_->chunk(generation_, static_cast<uint32_t>(at / kChunkBytes));
    if (!row || row->payload_bytes < skipped + count) keyspace_->store_.fail_damaged("a chunk of a string is missing");
    at += row->payload().copy(&out[at - offset], count, skipped);
  }
}

std::string_view StoredString::read_patches(uint32_t block) {
  const TableRow* const row = patch_rows_ == 0 ? nullptr : keyspace_->chunk(generation_, kFirstPatchRow + block);
  return row != nullptr ? row->payload() : std::string_view();
}

void StoredString::write_base(uint64_t offset, std::string_view bytes) {
  StringForm form;
  form.generation = generation_;
  form.size = base_size_;
  keyspace_->splice_chunks(form, offset, bytes, bucket_);
}

void StoredString::write_patches(uint32_t block, std::string_view patches) {
  const std::string key = chunk_row_key(generation_, kFirstPatchRow + block);
  TableRow* row = keyspace_->chunk(generation_, kFirstPatchRow + block);
  patch_rows_ += row == nullptr || row->absent();
  row = keyspace_->writable(keyspace_->elements_, row, generation_, key, hash64(key), patches.size(), bucket_);
  patches.copy(row->payload_data(), patches.size());
}

}  // namespace capstan::lmdb_store
