#include "lmdb-store/keyspace/join_pages.h"

#include <algorithm>

#include "base/hash.h"
#include "lmdb-store/keyspace/stored_string.h"
#include "quorum/model/bit_patch.h"
#include "quorum/model/splice_list.h"

namespace capstan::lmdb_store {
namespace {

constexpr uint64_t kMaxPlannedElements = 4096;

void add_collection_pages(Collection& collection, ElementKind kind, const KeyEffect& effect, WantedRows& wanted) {
  std::vector<MissingPage> missing;
  const auto plan = [&](const ElementEffect& element) {
    if (element.kind == kind) collection.want_for_join(element, {&missing, kMaxPlannedElements});
  };
  const size_t unpacked = std::min<size_t>(effect.elements.size(), kMaxPlannedElements);
  std::for_each_n(effect.elements.begin(), unpacked, plan);
  PackedElements(effect.packed).take(kMaxPlannedElements - unpacked, plan);
  add_entries(collection.cold_data(missing), wanted);
}

// The join also looks up the rows that it creates.
void add_string_pieces(StringChunks& chunks, const StringRows& string, const KeyEffect& effect, WantedRows& wanted) {
  const auto want_splice = [&](uint64_t offset, std::string_view bytes) {
    const uint64_t first = std::min(offset, string.base_size) / kChunkBytes;  // it fills a gap with zeros
    const uint64_t end = std::min((offset + bytes.size() + kChunkBytes - 1) / kChunkBytes, first + kMaxPlannedElements);
    chunks.find_missing(string.generation, static_cast<uint32_t>(first), static_cast<uint32_t>(end), wanted);
  };
  const auto want_patches = [&](uint32_t block) {
    chunks.find_missing(string.generation, kFirstPatchRow + block, kFirstPatchRow + block + 1, wanted);
  };
  for (const ElementEffect& element : effect.elements) {
    if (element.splices()) {
      for_each_splice(element, want_splice);
    } else if (element.action == ElementEffect::Action::kBits) {
      for_each_patched_block(element.value, LongString::kBlockBytes, want_patches);
    }
  }
}

}  // namespace

bool has_pages(Keyspace& keyspace, Database database, std::string_view key) {
  const TableRow* const row = keyspace.rows().key_rows().find(database, key, hash64(key));
  if (row == nullptr || row->absent()) return false;
  CollectionForm form;
  return parse_collection_form(row->payload(), form) ? form.large : string_rows(row->payload()).has_value();
}

bool may_need_pages(const KeyEffect& effect) {
  const auto is_in_page = [](const ElementEffect& element) {
    return is_collection(element.kind) || element.splices() || element.action == ElementEffect::Action::kBits;
  };
  return !effect.remove && std::ranges::any_of(effect.elements, is_in_page);
}

void add_cold_pages(Keyspace& keyspace, const KeyEffect& effect, WantedRows& wanted) try {
  if (!may_need_pages(effect)) return;
  const TableRow* const row = keyspace.rows().key_rows().find(effect.database, effect.key, hash64(effect.key));
  if (row == nullptr || row->absent()) return;
  if (CollectionForm form; parse_collection_form(row->payload(), form)) {
    if (form.large) add_collection_pages(keyspace.collections().pages(form, row->sort_key), form.kind, effect, wanted);
  } else if (const std::optional<StringRows> string = string_rows(row->payload())) {
    add_string_pieces(keyspace.chunks(), *string, effect, wanted);
  }
} catch (const DamagedData&) {
  // The join meets the damage itself.
}

}  // namespace capstan::lmdb_store
