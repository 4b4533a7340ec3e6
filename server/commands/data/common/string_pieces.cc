#include "server/commands/data/common/string_pieces.h"

#include <algorithm>

#include "lmdb-store/keyspace/string_chunks.h"

namespace capstan {
namespace {

using lmdb_store::kChunkBytes;

// Reads the bytes as one piece. Returns false if the visitor stops.
bool visit_range(StringOperations& strings, const KeyRef& key, uint64_t offset, uint64_t length, PieceVisitor visit) {
  const StringRead read = strings.range(key, offset, length);
  const bool goes_on = read.value.empty() || visit(offset, read.value);
  strings.release(read);
  return goes_on;
}

// Visits the chunks where they lie in the cache. From the first missing one on, it leaves the bytes to a single read,
// which fetches them together, and bypasses the cache if they are very many.
void visit_chunks(Evaluation& evaluation, const KeyRef& key, uint64_t generation, uint64_t offset, uint64_t end,
                  PieceVisitor visit) {
  while (offset < end) {
    const uint64_t skipped = offset % kChunkBytes, length = std::min(end - offset, kChunkBytes - skipped);
    const lmdb_store::TableRow* const row = evaluation.keyspace().rows().cached_element(
        lmdb_store::chunk_row_key(generation, static_cast<uint32_t>(offset / kChunkBytes)));
    if (row == nullptr || row->absent() || row->payload().size() < skipped + length) {
      visit_range(evaluation.strings(), key, offset, end - offset, visit);
      return;
    }
    if (!visit(offset, row->payload().substr(skipped, length))) return;
    offset += length;
  }
}

}  // namespace

void visit_string(Evaluation& evaluation, const KeyRef& key, uint64_t offset, uint64_t length, PieceVisitor visit) {
  const auto end_within = [=](uint64_t size) { return offset + std::min(length, size - std::min(size, offset)); };
  const LoadedKey& loaded = evaluation.view().load_resolved(key);
  if (!loaded.exists || loaded.kind != ElementKind::kString) return;
  if (!loaded.is_decoded && loaded.string_form.has(lmdb_store::kShapeChunked))
    return visit_chunks(evaluation, key, loaded.string_form.generation, offset, end_within(loaded.string_form.size),
                        visit);
  if (loaded.long_string == nullptr) {
    visit_range(evaluation.strings(), key, offset, length, visit);
    return;
  }
  // Changes and patches need a copy, and a small one stays in the processor's cache. Missing rows come in one fetch.
  const uint64_t end = end_within(loaded.long_string->size());
  evaluation.memory().expect(end - offset);
  evaluation.rows().expect_read(*loaded.long_string, offset, end - offset);
  for (uint64_t at = offset; at < end; at += kChunkBytes) {
    if (!visit_range(evaluation.strings(), key, at, std::min(end - at, kChunkBytes), visit)) return;
  }
}

}  // namespace capstan
