#include "lmdb-store/keyspace/stored_key.h"

#include "base/hash.h"
#include "lmdb-store/collections/inline_elements.h"
#include "lmdb-store/keyspace/keyspace.h"

namespace capstan::lmdb_store {
namespace {

bool lies_in_place(const StoredRow& row) {
  const Database database = sort_key_database(row.word);
  return database < kDatabases && row.word == sort_key(database, slot_of(row.id), hash64(row.id));
}

// A row that was damaged in format 2 has valid checksums after the migration.
bool is_well_formed(std::string_view payload, const LogDictionary& logs) {
  if (StringForm form; parse_string_form(payload, form)) {
    return std::max(form.dot.log, form.ttl_dot.log) < logs.logs().size();
  }
  if (CollectionForm form; parse_collection_form(payload, form)) return form.large || InlineElements::valid(form);
  Decoder in = key_state_decoder(payload);
  KeyState state;
  return KeyState::decode(in, state) && in.done();
}

bool tree_is_complete(ReadView& view, uint64_t generation, const PageRef& ref) {
  const auto bytes = view.get(Table::kElements, page_row_key(generation, ref.number));
  const Result<Page*> decoded = decode_page(ref, bytes.value_or(""));
  if (!decoded) return false;
  const std::unique_ptr<Page, decltype(&Page::free)> page(*decoded, &Page::free);
  for (size_t i = 0; ref.level > 0 && i < page->count; ++i) {
    const InnerPage::Child child = static_cast<const InnerPage&>(*page).child(i);
    const PageRef below{child.number, static_cast<uint8_t>(ref.level - 1), ref.form, child.elements};
    if (!tree_is_complete(view, generation, below)) return false;
  }
  return true;
}

}  // namespace

std::optional<StoredKey> StoredKey::parse(std::string_view key, std::string_view value, const LogDictionary& logs) {
  const Result<StoredRow> decoded = decode_row(key, value);
  if (!decoded || !lies_in_place(*decoded) || !is_well_formed(decoded->payload, logs)) return std::nullopt;
  return StoredKey{*decoded, standing_of(decoded->payload, hash64(decoded->id), logs)};
}

bool StoredKey::is_complete(ReadView& view) const try {
  if (standing.generation == 0) return true;
  if (CollectionForm form; parse_collection_form(row.payload, form)) {
    const auto complete = [&](const CollectionForm::Tree& tree, LeafForm leaves, uint64_t count) {
      return count == 0 || tree_is_complete(view, form.generation, {tree.page, tree.level, leaves, count});
    };
    return complete(form.by_id, LeafForm::kElements, form.count) &&
           complete(form.by_score, LeafForm::kPlaces, form.ordered_by_score() ? form.count : 0) &&
           complete(form.by_deadline, LeafForm::kPlaces, form.deadlines.count);
  }
  const StringRows rows = string_rows(row.payload).value();
  for (uint32_t index = 0; index * kChunkBytes < rows.base_size; ++index) {
    const auto chunk = view.get(Table::kElements, chunk_row_key(rows.generation, index));
    if (!chunk || chunk->size() < std::min(kChunkBytes, rows.base_size - index * kChunkBytes)) return false;
  }
  const auto cursor = view.cursor(Table::kElements);
  for (uint64_t i = 0; i < rows.patch_rows; ++i) {
    const bool found = i == 0 ? cursor->seek(chunk_row_key(rows.generation, kFirstPatchRow)) : cursor->next();
    if (!found || load_be64(cursor->key().data()) != rows.generation) return false;
  }
  return true;
} catch (const DamagedData&) {
  return false;
}

std::optional<StoredRow> identify_damaged_row(std::string_view key) {
  const Result<StoredRow> row = decode_row(key, {});
  return row && lies_in_place(*row) ? std::optional(*row) : std::nullopt;
}

std::string quote_bytes(std::string_view bytes) {
  constexpr size_t kMaxShownBytes = 200;
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string text = "\"";
  for (const char c : bytes.substr(0, kMaxShownBytes)) {
    const auto byte = static_cast<uint8_t>(c);
    if (c == '"' || c == '\\') text += '\\';
    if (byte >= ' ' && byte <= '~') {
      text += c;
    } else {
      text += {'\\', 'x', kDigits[byte >> 4], kDigits[byte & 15]};
    }
  }
  text += '"';
  return bytes.size() > kMaxShownBytes ? text + "… (" + std::to_string(bytes.size()) + " bytes)" : text;
}

std::string describe_key(const StoredRow& row) {
  return "key " + quote_bytes(row.id) + " of database " + std::to_string(sort_key_database(row.word));
}

}  // namespace capstan::lmdb_store
