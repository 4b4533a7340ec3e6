#include "server/feed/string_capture.h"

#include <algorithm>

namespace capstan::backup {
namespace {

Hlc newest_timestamp(const LongString& text) {
  Hlc newest;
  for (const Version& version : text.outline().find(ElementKind::kString)->versions)
    newest = std::max(newest, version.hlc);
  return newest;
}

void add_string_start(LongString& text, const Change& key, uint64_t bytes, std::string& out) {
  encode_string_change(key, newest_timestamp(text), text.read(0, bytes), out);
}

void add_string_range(LongString& text, const Change& key, uint64_t offset, uint64_t bytes, std::string& out) {
  std::string body;
  Encoder(body).varint(offset);
  body += text.read(offset, bytes);
  Change{Change::Type::kSplice, key.database, key.key, key.expire_at_ms, body}.encode(out);
}

}  // namespace

std::string encode_string_offset(uint64_t offset) {
  std::string element;
  Encoder(element).u64_be(offset);
  return element;
}

std::optional<uint64_t> decode_string_offset(std::string_view element) {
  Decoder in(element);
  const uint64_t offset = in.u64_be();
  return in.done() ? std::optional(offset) : std::nullopt;
}

void add_string_piece(lmdb_store::StoredString& text, const Change& key, uint64_t offset, uint64_t bytes,
                      std::string& out) {
  offset == 0 ? add_string_start(text, key, bytes, out) : add_string_range(text, key, offset, bytes, out);
}

void add_sparse_string(lmdb_store::StoredString& text, const Change& key, std::string& out) {
  constexpr uint64_t kPatchBytes = LongString::kBlockBytes;
  const uint64_t dense_blocks = text.base_size() / kPatchBytes + 1;
  add_string_start(text, key, dense_blocks * kPatchBytes, out);
  for (uint64_t block = dense_blocks; block * kPatchBytes < text.size(); ++block) {
    const bool is_last = (block + 1) * kPatchBytes >= text.size();  // it gives the string its length
    if (is_last || !text.read_patches(static_cast<uint32_t>(block)).empty())
      add_string_range(text, key, block * kPatchBytes, kPatchBytes, out);
  }
}

void remove_uncopied_splices(const SnapshotPosition& at, std::string& transactions) {
  const std::optional<uint64_t> copied = at.inside_key ? decode_string_offset(at.element) : std::nullopt;
  if (!copied) return;
  std::string kept;
  Decoder in(transactions);
  for (Transaction transaction; transaction.decode(in);) {
    std::string changes;
    Decoder all(transaction.changes);
    for (Change change; change.decode(all);) {
      const bool is_uncopied = change.type == Change::Type::kSplice && change.database == at.database &&
                               change.key == at.key && Decoder(change.body).varint() > *copied;
      if (!is_uncopied) change.encode(changes);
    }
    transaction.changes = changes;
    transaction.encode(kept);
  }
  transactions = std::move(kept);
}

}  // namespace capstan::backup
