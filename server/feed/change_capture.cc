#include "server/feed/change_capture.h"

#include <algorithm>
#include <bitset>

#include "base/hash.h"
#include "formats/json/elements.h"
#include "formats/json/patch.h"
#include "formats/streams/stream_layout.h"
#include "lmdb-store/collections/inline_elements.h"
#include "lmdb-store/keyspace/read_ahead.h"
#include "lmdb-store/keyspace/stored_string.h"
#include "lmdb-store/rows/row_key.h"
#include "quorum/model/bit_patch.h"
#include "quorum/model/element_value.h"
#include "quorum/model/json_elements.h"
#include "quorum/model/outlived.h"
#include "quorum/model/resolve.h"
#include "quorum/model/splice_list.h"
#include "server/feed/string_capture.h"
#include "server/feed/transfer_state.h"
#include "server/replication/transfer/rebuild_buckets.h"

namespace capstan::backup {

using lmdb_store::CollectionForm;
using lmdb_store::StringForm;
using lmdb_store::TableRow;

namespace {

// The end of a type conflict, or a document's new root, can make concurrently written elements visible. A reader that
// stores only visible values does not have them.
bool may_reveal_elements(const KeyEffect& effect, const CollectionForm& form) {
  bool changes_root = false;
  uint64_t written = effect.packed.count;
  for (const ElementEffect& element : effect.elements) {
    if (element.kind == ElementKind::kTtl) continue;
    if (element.kind != form.kind) return true;
    changes_root |= element.kind == ElementKind::kJson && element.id == kJsonRootId;
    written += element.action != ElementEffect::Action::kRemove;
  }
  return changes_root && written < form.count;
}

// Whether the changes update a top-level member of a document that no portable path can name.
bool updates_unportable_member(std::string_view changes) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    Decoder body(change.body);
    for (ElementImage element; change.type == Change::Type::kUpdate && element.decode(body);) {
      if (element.kind != ElementKind::kJson) continue;
      const std::string_view id = is_json_edit(element.id) ? json::element_of_edit(element.id) : element.id;
      if (!id.starts_with(kJsonInternalByte) && !json::is_portable_name(id)) return true;
    }
  }
  return false;
}

std::optional<lmdb_store::StringRows> string_rows_of(const TableRow* row) {
  return row != nullptr ? lmdb_store::string_rows(row->payload()) : std::nullopt;
}

}  // namespace

const TableRow* ChangeCapture::row_of(Database database, std::string_view key) {
  return keyspace_.rows().find(database, key, hash64(key), true).row;
}

// A TTL that a later write has voided does not expire the key even at the end of time.
int64_t ChangeCapture::expiry_of(const TableRow& row) {
  const lmdb_store::KeyInfo info = keyspace_.reader().info(row, INT64_MAX);
  return (info.expired && !info.fields_expired) || info.expire_at_ms == INT64_MAX ? info.expire_at_ms : kNeverExpires;
}

void ChangeCapture::finish(Change change, const TableRow* row, std::string& out) {
  if (row != nullptr) change.expire_at_ms = expiry_of(*row);
  change.body = body_;
  change.encode(out);
  constexpr size_t kReusedBytes = 1 << 20;
  body_.clear();
  if (body_.capacity() > kReusedBytes) body_.shrink_to_fit();
}

// The target has other dots, so the timestamps alone must give the siblings' order. A counter stays one: as an
// assignment it would void the blind increments of a node whose clock is behind.
Hlc ChangeCapture::add_versions(ElementKind kind, std::string_view id, const Versions& versions, Hlc latest) {
  if (kind == ElementKind::kTtl) return {};
  if (const std::optional<Versions> live = without_outlived(versions)) return add_versions(kind, id, *live, latest);
  const auto is_counter = [&](std::string_view value) {
    return std::ranges::all_of(versions, &Version::additive) && number_in(kind, value).has_value();
  };
  if (versions.size() == 1) {
    std::string scratch;
    const std::string_view value = *value_of(versions, scratch, kind);
    const Hlc timestamp = std::min(versions[0].hlc, latest);
    ElementImage{kind, id, {{timestamp, value, is_counter(value)}}, versions[0].deadline.at_ms}.encode(body_);
    return timestamp;
  }
  // The other kinds resolve alike under every policy.
  const std::vector<Sibling> siblings =
      holds_numbers(kind) ? siblings_of(versions, kind) : std::vector{resolve(Policy::kLww, versions, kind).chosen};
  ElementImage image{kind, id, {}, deadline_of(versions)};
  for (auto sibling = siblings.rbegin(); sibling != siblings.rend(); ++sibling) {
    ElementImage::Value value{std::min(sibling->hlc, latest), sibling->value, is_counter(sibling->value)};
    if (!image.siblings.empty()) {
      value.timestamp = std::min(value.timestamp, Hlc{image.siblings.back().timestamp.value - 1});
      value.always_loses = std::any_of(versions.begin(), versions.end(), [&](const Version& version) {
        return version.dot == sibling->dot && is_delta(version);
      });
    }
    image.siblings.push_back(value);
  }
  image.encode(body_);
  return image.siblings.empty() ? Hlc() : image.siblings[0].timestamp;
}

// The timestamps must also decide a type conflict, so those of the hidden types stay below the visible type's newest.
void ChangeCapture::add_state(const KeyState& state) {
  const bool has_conflict = state.has_type_conflict();
  const ElementKind visible = has_conflict ? state.visible_kind() : ElementKind::kString;
  const auto is_hidden = [&](const ElementState& element) { return has_conflict && element.kind != visible; };
  Hlc newest;
  for (const ElementState& element : state.elements()) {
    if (!is_hidden(element)) newest = std::max(newest, add_versions(element.kind, element.id, element.versions));
  }
  for (const ElementState& element : state.elements()) {
    if (is_hidden(element)) add_versions(element.kind, element.id, element.versions, {newest.value - 1});
  }
}

void ChangeCapture::add_key(Database database, std::string_view key, const TableRow* row, std::string& out) {
  StringForm text;
  if (row != nullptr && parse_string_form(row->payload(), text) && !text.has(lmdb_store::kShapeChunked)) {
    if (text.has(lmdb_store::kShapeAdditive)) {
      ElementImage{ElementKind::kString, {}, {{text.hlc, text.value, true}}}.encode(body_);
      return finish({Change::Type::kReplace, database, key}, row, out);
    }
    const int64_t expire_at_ms = text.has(lmdb_store::kShapeTtl) ? expiry_of(*row) : kNeverExpires;
    return encode_string_change({Change::Type::kReplace, database, key, expire_at_ms}, text.hlc, text.value, out);
  }
  if (const auto rows = string_rows_of(row); rows && rows->size > rows->base_size + kStringPieceBytes) {
    lmdb_store::StoredString bitmap(keyspace_.chunks(), *row);
    return add_sparse_string(bitmap, {Change::Type::kReplace, database, key, expiry_of(*row)}, out);
  }
  if (KeyState state; row != nullptr && keyspace_.reader().state_of(database, key, state)) {
    if (std::vector<Dot> outlived = outlived_strings(state); !outlived.empty())
      state = without_strings(std::move(state), std::move(outlived));
    add_state(state);
  }
  finish({Change::Type::kReplace, database, key}, row, out);
}

// --- records

bool ChangeCapture::add_record(const Record& record, size_t max_bytes, std::string& out) {
  body_.clear();
  for (const Database database : record.clears) {
    if (!is_backed_up(database)) continue;
    Change{Change::Type::kClear, database}.encode(out);
    SnapshotPosition survivors{database};
    const size_t start = out.size();
    add_snapshot(survivors, static_cast<Database>(database + 1), applied_transfer_state(keyspace_).owned, max_bytes,
                 out);
    if (survivors.database == database) return false;
    if (!notes_.members && !notes_.patches) continue;
    const std::string keys = out.substr(start);
    out.resize(start);
    Decoder in(keys);
    for (Change key; key.decode(in);) {
      std::string change;
      key.encode(change);
      out += change;
      if (has_json_edits(change)) add_document_notes(keyspace_, change, notes_, out);
    }
  }
  for (const KeyEffect& effect : record.keys) {
    const size_t start = out.size();
    if (is_backed_up(effect.database)) add_effect(effect, out);
    if (effect.packed.count != 0) add_packed(record, effect, out);
    if ((notes_.members || notes_.patches) && effect.database < kUserDatabases) add_notes(record, effect, start, out);
  }
  return true;
}

// Edits of a root array decide its type once a concurrent write has removed the root element.
bool ChangeCapture::has_implied_root(const KeyEffect& effect) {
  const auto edits_root = [](const ElementEffect& each) {
    return is_json_edit(each.kind, each.id) && json::element_of_edit(each.id) == kJsonRootId;
  };
  const TableRow* const row = row_of(effect.database, effect.key);
  CollectionForm form;
  if (std::ranges::none_of(effect.elements, edits_root) || !parse_collection_form(row->payload(), form)) return false;
  lmdb_store::ElementView root;
  return form.large ? !keyspace_.collections().pages(form, row->sort_key).find(kJsonRootId, root)
                    : !lmdb_store::InlineElements(form).find(kJsonRootId, root);
}

// The key's changes begin at `start`. A bulk write leaves a document incomplete until its last record, which therefore
// repeats the whole key.
void ChangeCapture::add_notes(const Record& record, const KeyEffect& effect, size_t start, std::string& out) {
  const TableRow* const row = row_of(effect.database, effect.key);
  CollectionForm form;
  if (row == nullptr || (parse_collection_form(row->payload(), form) && form.kind != ElementKind::kJson)) return;
  const std::string_view changes = std::string_view(out).substr(start);
  const bool needs_whole_key = notes_.patches && updates_unportable_member(changes);
  if ((form.met & lmdb_store::kMetEdits) == 0 && !has_json_edits(changes) && !needs_whole_key) return;
  keyspace_.applier().finish(effect.database, effect.key);
  const auto is_staging = [&](const KeyEffect& other) {
    return other.database == kBulkDatabase && other.key == effect.key;
  };
  const bool is_bulk = std::ranges::any_of(record.keys, is_staging);
  if (is_bulk && !needs_whole_key && row_of(kBulkDatabase, effect.key) != nullptr) return;
  if (is_bulk || needs_whole_key || has_implied_root(effect)) {
    out.resize(start);
    add_key(effect.database, effect.key, row_of(effect.database, effect.key), out);
  }
  add_document_notes(keyspace_, out.substr(start), notes_, out);
}

// If the elements are deferred, this computes what each will become.
void ChangeCapture::add_packed(const Record& record, const KeyEffect& effect, std::string& out) {
  const bool is_deferred = keyspace_.applier().defers(effect.database, effect.key);
  const TableRow* const row = row_of(effect.database, effect.key);
  CollectionForm form;
  // In these cases add_effect() has added the whole key.
  if (row == nullptr || !parse_collection_form(row->payload(), form) || (effect.remove && !is_deferred)) return;
  std::optional<lmdb_store::InlineElements> small;
  lmdb_store::Elements& stored =
      form.large ? static_cast<lmdb_store::Elements&>(keyspace_.collections().pages(form, row->sort_key))
                 : small.emplace(form);
  PackedElements(effect.packed).take(UINT64_MAX, [&](const ElementEffect& element) {
    lmdb_store::ElementView found;
    const bool exists = element.kind == form.kind && stored.find(element.id, found);
    if (is_deferred && !exists && element.action == ElementEffect::Action::kPut)
      return ElementImage{element.kind, element.id, {{record.hlc, element.value}}}.encode(body_);
    Versions versions = exists ? versions_of(found, keyspace_.logs()) : Versions();
    if (is_deferred) join_element(versions, element, {record.dot, record.hlc, record.context}, Replay::kNo);
    if (versions.empty()) return ElementImage{element.kind, element.id, {}}.encode(body_);
    add_versions(element.kind, element.id, versions);
  });
  finish({Change::Type::kUpdate, effect.database, effect.key}, row, out);
}

void ChangeCapture::add_effect(const KeyEffect& effect, std::string& out) {
  const TableRow* const row = row_of(effect.database, effect.key);
  if (row == nullptr || effect.remove) return add_key(effect.database, effect.key, row, out);
  Change change{Change::Type::kUpdate, effect.database, effect.key};
  if (CollectionForm form; parse_collection_form(row->payload(), form)) {
    if (may_reveal_elements(effect, form)) return add_key(effect.database, effect.key, row, out);
    if (form.large) {
      add_touched_elements(effect, form.kind, keyspace_.collections().pages(form, row->sort_key));
    } else {
      lmdb_store::InlineElements elements(form);
      add_touched_elements(effect, form.kind, elements);
    }
    return finish(change, row, out);
  }
  if (!add_string_changes(effect, *row, out)) add_key(effect.database, effect.key, row, out);
}

// Describes a new TTL and changed ranges. Returns false if the effect needs an image of the whole key.
bool ChangeCapture::add_string_changes(const KeyEffect& effect, const TableRow& row, std::string& out) {
  const auto is_partial = [](const ElementEffect& element) {
    const bool patches = element.action == ElementEffect::Action::kBits;
    return element.kind == ElementKind::kTtl || ((element.splices() || patches) && !element.has_over);
  };
  if (!std::all_of(effect.elements.begin(), effect.elements.end(), is_partial)) return false;
  std::optional<lmdb_store::StoredString> long_string;
  StringForm text;
  if (lmdb_store::string_rows(row.payload())) long_string.emplace(keyspace_.chunks(), row);
  if (!long_string && !parse_string_form(row.payload(), text)) return false;
  const auto add_range = [&](uint64_t offset, uint64_t count) {
    if (offset > (long_string ? long_string->size() : text.size)) return;  // the amended version is gone
    Encoder(body_).varint(offset);
    body_ += long_string ? long_string->read(offset, count) : std::string(text.value.substr(offset, count));
    finish({Change::Type::kSplice, effect.database, effect.key}, &row, out);
  };
  for (const ElementEffect& element : effect.elements) {
    if (element.kind == ElementKind::kTtl) {
      finish({Change::Type::kUpdate, effect.database, effect.key}, &row, out);
    } else if (element.splices()) {
      for_each_splice(element, [&](uint64_t offset, std::string_view bytes) { add_range(offset, bytes.size()); });
    } else {
      for_each_patched_block(element.value, 8, [&](uint32_t word) { add_range(uint64_t{word} * 8, 8); });
    }
  }
  return true;
}

// A stream's entry comes with the field names that it shares with others, so that a reader can decode it.
void ChangeCapture::add_touched_elements(const KeyEffect& effect, ElementKind kind,
                                         lmdb_store::ElementsReader& elements) {
  std::bitset<256> needed_names;
  std::bitset<256> added_names;
  for (const ElementEffect& touched : effect.elements) {
    if (touched.kind == ElementKind::kTtl) continue;
    lmdb_store::ElementView found;
    if (touched.kind != kind || !elements.find(touched.id, found)) {
      ElementImage{touched.kind, touched.id, {}}.encode(body_);
      continue;
    }
    add_element(kind, touched.id, found);
    if (kind != ElementKind::kEntry) continue;
    const StreamSection section = stream_section(touched.id);
    if (section == StreamSection::kEntries) needed_names.set(Decoder(touched.value).u8());
    if (section == StreamSection::kFieldNames)
      added_names.set(static_cast<uint8_t>(read_stream_number(touched.id.substr(1))));
  }
  needed_names &= ~added_names.set(0);
  for (size_t number = 1; needed_names.any(); needed_names.reset(number++)) {
    const StreamKey id = StreamKey(StreamSection::kFieldNames).with(number);
    if (lmdb_store::ElementView found; needed_names[number] && elements.find(id.view(), found))
      add_element(kind, id.view(), found);
  }
}

void ChangeCapture::add_element(ElementKind kind, std::string_view id, const lmdb_store::ElementView& element) {
  if (element.general) {
    add_versions(kind, id, versions_of(element, keyspace_.logs()));
    return;
  }
  ElementImage{kind, id, {{element.hlc, element.value, element.additive}}, element.deadline.at_ms}.encode(body_);
}

// --- snapshots

lmdb_store::WantedRows ChangeCapture::plan_snapshot(const SnapshotPosition& at, SlotRange slots, size_t bytes) {
  using lmdb_store::first_sort_key_at;
  if (std::optional<lmdb_store::WantedRows> piece = plan_string_piece(at)) return std::move(*piece);
  std::vector<lmdb_store::SortKeyRange> ranges;
  for (Database database = at.database; database < kDatabases && slots.first < slots.end; ++database) {
    if (!is_backed_up(database) || keyspace_.slots().keys(database) == 0) continue;
    const uint64_t from = database == at.database ? at.scan + (at.inside_key ? 1 : 0) : 0;
    ranges.push_back({first_sort_key_at(database, std::max(from, lmdb_store::slot_position(slots.first))),
                      first_sort_key_at(database, lmdb_store::slot_position(slots.end)) - 1});
  }
  lmdb_store::WantedRows wanted =
      read_ahead_ranges(keyspace_, ranges, {.bytes = bytes, .elements = lmdb_store::StepLimits::kWholeValues});
  if (at.inside_key && at.database < kDatabases)
    read_ahead_part(keyspace_, at.database, at.key, at.element, bytes, wanted);
  return wanted;
}

// Returns nullopt unless the next frame is one more piece of a string, and not its last.
std::optional<lmdb_store::WantedRows> ChangeCapture::plan_string_piece(const SnapshotPosition& at) try {
  if (!at.inside_key || at.database >= kDatabases) return std::nullopt;
  const TableRow* const row = row_of(at.database, at.key);
  const std::optional<lmdb_store::StringRows> rows = string_rows_of(row);
  const uint64_t offset = decode_string_offset(at.element).value_or(0);
  if (!rows || offset >= rows->size || rows->size - offset <= kStringPieceBytes) return std::nullopt;
  lmdb_store::WantedRows wanted;
  lmdb_store::StoredString(keyspace_.chunks(), *row).resident(offset, kStringPieceBytes, wanted);
  return wanted;
} catch (const lmdb_store::DamagedData&) {
  return std::nullopt;  // the read itself reports it
}

uint64_t ChangeCapture::add_snapshot(SnapshotPosition& at, Database end, SlotRange slots, size_t bytes,
                                     std::string& out) {
  body_.clear();
  uint64_t keys = 0;
  while (at.database < end && out.size() < bytes) {
    const SlotRange wanted = holds_code(at.database) ? SlotRange() : slots;
    if (!is_backed_up(at.database) || wanted.first >= wanted.end || keyspace_.slots().keys(at.database) == 0 ||
        at.scan >= lmdb_store::slot_position(wanted.end)) {
      at = {static_cast<Database>(at.database + 1)};
      continue;
    }
    at.scan = std::max(at.scan, lmdb_store::slot_position(wanted.first));
    const uint64_t added = add_some_keys(at, wanted, bytes, out);
    if (at.database < kUserDatabases) keys += added;
  }
  return keys;
}

// Keys that share a scan position are taken in the order of their names.
uint64_t ChangeCapture::add_some_keys(SnapshotPosition& at, SlotRange slots, size_t bytes, std::string& out) {
  constexpr size_t kKeysPerScan = 512;
  std::vector<lmdb_store::ScannedKey> scanned;
  uint64_t next = 0;
  keyspace_.scanner().scan(at.database, at.scan, kKeysPerScan, lmdb_store::kEverything, scanned, next,
                           bytes - out.size());
  std::vector<std::tuple<uint64_t, std::string_view, const lmdb_store::ScannedKey*>> keys;
  keys.reserve(scanned.size());
  for (const lmdb_store::ScannedKey& key : scanned) {
    const uint64_t sort_key = lmdb_store::sort_key(at.database, slot_of(key.name), hash64(key.name));
    keyspace_.rows().key_rows().prefetch_entry(sort_key);
    keys.emplace_back(lmdb_store::scan_position(sort_key), key.name, &key);
  }
  if (!std::is_sorted(keys.begin(), keys.end())) std::sort(keys.begin(), keys.end());
  uint64_t added = 0;
  for (const auto& [position, name, key] : keys) {
    if (position != at.scan) {
      at = {at.database, position};
      if (out.size() >= bytes || position >= lmdb_store::slot_position(slots.end)) return added;
    }
    if (at.inside_key && name < at.key) continue;
    keyspace_.rows().borrow(at.database, name, key->payload,
                            [&, &each = *key] { add_key_part(at, each.name, bytes, out); });
    if (at.inside_key) return added;
    ++added;
  }
  at = {at.database, next == 0 ? lmdb_store::slot_position(kSlots) : next};
  return added;
}

void ChangeCapture::add_key_part(SnapshotPosition& at, const std::string& key, size_t bytes, std::string& out) {
  std::optional<std::string_view> behind;
  if (std::exchange(at.inside_key, false) && at.key == key) behind = at.element;
  keyspace_.applier().finish(at.database, key);
  const TableRow* const row = row_of(at.database, key);
  const uint64_t piece_bytes = std::max<uint64_t>(bytes, kStringPieceBytes);
  if (const auto rows = string_rows_of(row); rows && rows->size > piece_bytes) {
    // If the key was replaced since the previous piece, the reader has got all of the new value.
    uint64_t offset = decode_string_offset(behind.value_or("")).value_or(0);
    if (offset >= rows->size) offset = 0;
    lmdb_store::StoredString text(keyspace_.chunks(), *row);
    add_string_piece(text, {Change::Type::kReplace, at.database, key, expiry_of(*row)}, offset, piece_bytes, out);
    if (rows->size - offset > piece_bytes)
      at = {at.database, at.scan, true, key, encode_string_offset(offset + piece_bytes)};
    return;
  }
  if (row == nullptr || !lmdb_store::is_collection(row->payload())) return add_key(at.database, key, row, out);
  KeyState state;
  // The limit counts only ids and values, which are a fraction of a small element's encoding.
  at.inside_key = keyspace_.reader().part_of(at.database, key, behind, bytes / 4 + 1, state);
  for (const ElementState& element : state.elements()) add_versions(element.kind, element.id, element.versions);
  finish({behind ? Change::Type::kUpdate : Change::Type::kReplace, at.database, key}, row, out);
  if (!at.inside_key) return;
  at.key = key;
  at.element = state.elements().back().id;
}

}  // namespace capstan::backup
