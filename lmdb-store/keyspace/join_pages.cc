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

void add_string_pieces(StoredString& string, const KeyEffect& effect, WantedRows& wanted) {
  // A splice beyond the end fills up the last piece.
  const auto want = [&](uint64_t offset, uint64_t bytes) {
    string.resident(std::min(offset, std::max<uint64_t>(string.size(), 1) - 1), bytes, wanted);
  };
  for (const ElementEffect& element : effect.elements) {
    if (element.splices()) {
      for_each_splice(element, [&](uint64_t offset, std::string_view bytes) { want(offset, bytes.size()); });
    } else if (element.action == ElementEffect::Action::kBits) {
      constexpr uint64_t kBytes = LongString::kBlockBytes;
      for_each_patched_block(element.value, kBytes, [&](uint32_t block) { want(block * kBytes, kBytes); });
    }
  }
}

}  // namespace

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
  } else if (StoredString::can_open(keyspace.chunks(), row)) {
    StoredString string(keyspace.chunks(), *row);
    add_string_pieces(string, effect, wanted);
  }
} catch (const DamagedData&) {
  // The join meets the damage itself.
}

}  // namespace capstan::lmdb_store
