#include "lmdb-store/keyspace/stored_string.h"

#include <algorithm>

#include "base/check.h"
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

bool StoredString::can_open(const TableRow* row) { return row != nullptr && string_rows(row->payload()); }

StoredString::StoredString(StringChunks& chunks, const TableRow& row)
    : chunks_(&chunks), bucket_(DirtySet::bucket_of(row.sort_key)) {
  const StringRows stored = string_rows(row.payload()).value();
  generation_ = stored.generation;
  base_size_ = stored.base_size;
  size_ = stored.size;
  patch_rows_ = stored.patch_rows;
  if (StringForm form; parse_string_form(row.payload(), form)) {
    outline_ = string_state(form, chunks.logs());
  } else {
    Decoder in = key_state_decoder(row.payload());
    CHECK(KeyState::decode(in, outline_) && in.done(), "a key row is malformed");
  }
}

bool StoredString::resident(uint64_t offset, uint64_t count, std::vector<WantedRow>& missing) {
  if (offset >= size_) return true;
  const size_t before = missing.size();
  const auto want = [&](uint32_t first_row, uint64_t row_bytes, uint64_t until) {
    const auto first = static_cast<uint32_t>(offset / row_bytes);
    const auto end = static_cast<uint32_t>((until + row_bytes - 1) / row_bytes);
    chunks_->find_missing(generation_, first_row + first, first_row + end, missing);
  };
  const uint64_t end = offset + std::min(count, size_ - offset);
  want(0, kChunkBytes, std::min(end, base_size_));
  if (patch_rows_ != 0) want(kFirstPatchRow, kBlockBytes, end);
  return missing.size() == before;
}

void StoredString::read_base(uint64_t offset, std::span<char> out) {
  for (uint64_t at = offset, end = std::min(offset + out.size(), base_size_); at < end;) {
    const uint64_t skipped = at % kChunkBytes, count = std::min(end - at, kChunkBytes - skipped);
    const std::string_view chunk = chunks_->load(generation_, static_cast<uint32_t>(at / kChunkBytes), skipped + count);
    at += chunk.copy(&out[at - offset], count, skipped);
  }
}

std::string_view StoredString::read_patches(uint32_t block) {
  return patch_rows_ == 0 ? std::string_view() : chunks_->load(generation_, kFirstPatchRow + block, 0);
}

void StoredString::write_base(uint64_t offset, std::string_view bytes) {
  StringForm form;
  form.generation = generation_;
  form.size = base_size_;
  chunks_->splice(form, offset, bytes, bucket_);
}

void StoredString::write_patches(uint32_t block, std::string_view patches) {
  patch_rows_ += chunks_->replace(generation_, kFirstPatchRow + block, patches, bucket_);
}

}  // namespace capstan::lmdb_store
