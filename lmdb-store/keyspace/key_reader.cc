#include "lmdb-store/keyspace/key_reader.h"

#include "base/check.h"
#include "base/hash.h"
#include "lmdb-store/collections/inline_elements.h"
#include "lmdb-store/keyspace/stored_string.h"
#include "lmdb-store/rows/outline_form.h"

namespace capstan::lmdb_store {
namespace {

void add_field_deadlines(const FieldDeadlines& deadlines, uint64_t fields, int64_t now_ms, KeyInfo& info) {
  info.first_deadline_ms = deadlines.first_ms;
  info.fields_expired = !info.expired && deadlines.all_passed(fields, now_ms);
  info.expired |= info.fields_expired;
}

}  // namespace

KeyInfo KeyReader::info(std::string_view payload, int64_t now_ms) const {
  StringForm form;
  if (parse_string_form(payload, form)) return info(form, now_ms);
  CollectionForm collection;
  if (parse_collection_form(payload, collection)) return info(collection, now_ms);
  KeyState state;
  Decoder in = key_state_decoder(payload);
  CHECK(KeyState::decode(in, state) && in.done(), "a key row is malformed");
  return info(state, now_ms);
}

KeyInfo KeyReader::info(const KeyState& state, int64_t now_ms) {
  if (!state.exists()) return {};
  KeyInfo info{true, state.visible_kind(), state.expire_at_ms(), state.expired(now_ms)};
  if (info.kind == ElementKind::kField)
    add_field_deadlines(state.field_deadlines(), state.count(info.kind), now_ms, info);
  return info;
}

// A collection has expired if its TTL has passed and no version is younger than that (model, "Expiry").
KeyInfo KeyReader::info(CollectionForm& form, int64_t now_ms) const {
  const int64_t at_ms = expiry_time_of(form);
  const bool expired = at_ms != kNeverExpires && at_ms < now_ms && !has_version_after(form, at_ms);
  KeyInfo info{.exists = true, .kind = form.kind, .expire_at_ms = at_ms, .expired = expired};
  if (form.deadlines.count != 0) add_field_deadlines(form.deadlines, form.count, now_ms, info);
  return info;
}

bool KeyReader::has_version_after(CollectionForm& form, int64_t time_ms) const {
  if (form.latest.ms() <= time_ms) return false;
  // The latest version may have been removed, so all are checked. This is rare: it takes a write after the TTL by a
  // writer that had not seen the TTL.
  bool found = false;
  const auto check = [&](const ElementView& element) {
    for (const Version& version : versions_of(element, logs_)) found |= version.hlc.ms() > time_ms;
  };
  if (form.large) {
    collections_.visit(form, check);
  } else {
    InlineElements(form).visit(check);
  }
  return found;
}

bool KeyReader::decode(const TableRow& row, KeyState& out, std::vector<WantedRow>& missing) {
  StringForm form;
  CollectionForm collection;
  if (parse_collection_form(row.payload(), collection)) {
    if (collection.large) {
      out = collection_state(collection, collections_.open(collection, row.sort_key), logs_);
      collections_.account(collection.generation);
    } else {
      InlineElements elements(collection);
      out = collection_state(collection, elements, logs_);
    }
  } else if (string_rows(row.payload())) {
    StoredString string(chunks_, row);
    if (!string.resident(0, UINT64_MAX, missing)) return false;
    out = string.state();
  } else if (parse_string_form(row.payload(), form)) {
    out = string_state(form, logs_);
  } else {
    Decoder in = key_state_decoder(row.payload());
    CHECK(KeyState::decode(in, out) && in.done(), "a key row is malformed");
  }
  return true;
}

void KeyReader::decode_now(const TableRow& row, KeyState& out) {
  std::vector<WantedRow> missing;
  while (!decode(row, out, missing)) rows_.read_now(missing);
}

KeySize KeyReader::size_of(const TableRow& row, uint64_t& budget) {
  const uint64_t row_bytes = row.allocated_bytes();
  if (!is_collection(row.payload())) return {row_bytes + string_rows(row.payload()).value_or(StringRows{}).size};
  CollectionForm form;
  if (!parse_collection_form(row.payload(), form) || !form.large) return {row_bytes};
  Collection& collection = collections_.open(form, row.sort_key);
  const CollectionSize& size = collection.size();
  if (!size.complete) {
    collection.measure(budget);
    collections_.account(form.generation);
  }
  return {row_bytes + sizeof(Collection) + size.bytes, size.complete};
}

bool KeyReader::state_of(Database database, std::string_view key, KeyState& state) {
  const TableRow* const row = rows_.find(database, key, hash64(key), true).row;
  if (row != nullptr) decode_now(*row, state);
  return row != nullptr;
}

bool KeyReader::part_of(Database database, std::string_view key, std::optional<std::string_view>& behind,
                        uint64_t bytes, KeyState& state) {
  const TableRow* const row = rows_.find(database, key, hash64(key), true).row;
  CollectionForm form;
  if (!row || !parse_collection_form(row->payload(), form) || !form.large) {
    behind.reset();
    if (row) decode_now(*row, state);
    return false;
  }
  if (!behind && form.has_ttl) state.add({ElementKind::kTtl, {}, versions_of(form.ttl, logs_)});
  bool more = false;
  uint64_t taken = 0;
  const Place from = behind ? place_by_id(form.kind, *behind) : Place();
  collections_.pages(form, row->sort_key).visit_from(from, [&](const ElementView& element) {
    if (behind && element.place.id == *behind) return true;
    more = taken >= bytes;
    if (more) return false;
    state.add({form.kind, std::string(element.place.id), versions_of(element, logs_)});
    taken += element.place.id.size() + element.value.size();
    return true;
  });
  return more;
}

uint64_t KeyReader::key_digest(Database database, std::string_view key) try {
  const uint64_t hash = hash64(key);
  return standing_of(rows_.find(database, key, hash, true).row, hash, logs_).digest;
} catch (const DamagedData&) {
  return 0;
}

uint64_t KeyReader::row_digest(Database database, std::string_view key) {
  const KeyTarget target = rows_.target(database, key);
  return standing_of(target.row, target.hash, logs_).digest;
}

}  // namespace capstan::lmdb_store
