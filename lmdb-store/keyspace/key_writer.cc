#include "lmdb-store/keyspace/key_writer.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "base/shared_bytes.h"
#include "lmdb-store/collections/inline_elements.h"
#include "lmdb-store/keyspace/stored_string.h"
#include "lmdb-store/rows/outline_form.h"
#include "quorum/model/blind_increment.h"
#include "quorum/model/contribution_folding.h"
#include "quorum/model/element_value.h"
#include "quorum/model/join.h"
#include "quorum/model/version.h"

namespace capstan::lmdb_store {

namespace {

bool fits_inline(const CollectionForm& form) { return form.count <= kMaxInline && (form.met & kMetLong) == 0; }

bool covers_all_versions(const Clock& clock, const ElementState& element) {
  const auto covered = [&](const Version& version) {
    return clock.covers(version.dot) &&
           std::all_of(version.amendments.begin(), version.amendments.end(), [&](const Amendment& amendment) {
             return amendment.log == kFoldedLog || clock.covers(Dot{amendment.log, amendment.last});
           });
  };
  return std::all_of(element.versions.begin(), element.versions.end(), covered);
}

// Whether a string has one version, which only its own Raft log has amended.
bool is_plain_string(const ElementState& element) {
  const Versions& versions = element.versions;
  if (versions.size() != 1 || versions[0].amendments.size() > 1) return false;
  const Version& version = versions[0];
  if (version.origin == Origin::kBitmap || !version.bound.empty() || is_blind_increment(version)) return false;
  return version.amendments.empty() || (version.amendments[0].log == version.dot.log && version.dot.log.agreed() &&
                                        !version.amendments[0].sum.is_real() && version.amendments[0].bits.empty());
}

// Returns false if the compact form cannot hold the state.
bool to_string_form(const KeyState& state, LogDictionary& logs, StringForm& form) {
  const ElementState* text = state.find(ElementKind::kString);
  const ElementState* ttl = state.find(ElementKind::kTtl);
  if (!text || state.elements().size() != (ttl ? 2u : 1u) || !is_plain_string(*text)) return false;
  if (ttl && (ttl->versions.size() != 1 || !ttl->versions[0].amendments.empty() || ttl->versions[0].additive)) {
    return false;
  }
  const Version& version = text->versions[0];
  const auto log = logs.index_of(version.dot.log);
  if (!log) return false;
  form.shape = static_cast<uint8_t>(version_shape(version.additive, version.origin) |
                                    (version.amendments.empty() ? 0 : kShapeAmended) | (ttl ? kShapeTtl : 0));
  form.dot = {*log, version.dot.number};
  form.hlc = version.hlc;
  form.amended_last = version.amendments.empty() ? 0 : version.amendments[0].last;
  form.value = version.value;
  form.size = version.value.size();
  if (!ttl) return true;
  const auto ttl_log = logs.index_of(ttl->versions[0].dot.log);
  if (!ttl_log) return false;
  form.ttl_dot = {*ttl_log, ttl->versions[0].dot.number};
  form.ttl_hlc = ttl->versions[0].hlc;
  form.expire_at_ms = time_in(ttl->versions[0].value);
  return !form.hides_ttl();
}

}  // namespace

void KeyWriter::account(const KeyTarget& target, uint64_t sort, const RowStanding& before, const RowStanding& after) {
  slots_.add(target.database, sort_key_slot(sort), slot_change(before, after));
  if (before.is_indexed() || after.is_indexed())
    slots_.add_index_entries(target.database, after.index_entries() - before.index_entries());
  expiry_.note_written(sort, before, after);
}

void KeyWriter::store_state(KeyTarget& target, const KeyState& state, const Clock& as_of) {
  const RowStanding before = standing_of(target.row, target.hash, logs_);
  if (before.pages) {
    collections_.drop(before.generation);
  } else if (target.row && string_rows(target.row->payload())) {
    chunks_.drop(*target.row);
  }
  if (state.empty()) {
    if (target.row) store_absent(target, before);
    return;
  }
  if (StringForm form; to_string_form(state, logs_, form)) return store_string(target, form, before);
  if (try_collection(target, state, as_of, before) || try_long_string(target, state, before)) return;
  store_general(target, state, before);
}

void KeyWriter::erase(Database database, std::string_view key) {
  KeyTarget target{};
  try {
    target = rows_.target(database, key);
  } catch (const DamagedData&) {
    target = rows_.assume_absent(database, key);
  }
  store_state(target, {});
}

void KeyWriter::store_absent(KeyTarget& target, const RowStanding& before) {
  const uint64_t sort = target.row->sort_key;
  rows_.write_key(target, sort, 0);
  account(target, sort, before, {});
}

void KeyWriter::rewrite(KeyTarget& target) {
  const RowStanding standing = standing_of(target.row, target.hash, logs_);
  payload_.assign(target.row->payload());
  store_payload(target, standing, standing);
}

void KeyWriter::store_general(KeyTarget& target, const KeyState& state, const RowStanding& before) {
  payload_.assign(1, static_cast<char>(kShapeGeneral));
  Encoder out(payload_);
  state.encode(out);
  store_payload(target, before, standing_of(payload_, target.hash, logs_));
}

// Copies payload_ into the target's row.
void KeyWriter::store_payload(KeyTarget& target, const RowStanding& before, const RowStanding& after) {
  const uint64_t sort = target.sort();
  rows_.write_key(target, sort, payload_.size());
  std::memcpy(target.row->payload_data(), payload_.data(), payload_.size());
  if (payload_.capacity() > kLargeBytes) std::string().swap(payload_);
  account(target, sort, before, after);
}

// --- strings

void KeyWriter::store_string(KeyTarget& target, const StringForm& form, const RowStanding& before) {
  StringForm stored = form;
  const uint64_t sort = target.sort();
  if (!form.has(kShapeChunked) && form.value.size() > kChunkBytes) {
    stored.shape |= kShapeChunked;
    stored.generation = meta_.new_generation();
    stored.size = form.value.size();
    chunks_.write(stored.generation, form.value, DirtySet::bucket_of(sort));
  }
  std::string_view value = stored.has(kShapeChunked) ? std::string_view() : stored.value;
  // If only the head changes, the value lies in the row that is about to be rewritten or freed.
  if (target.row && !value.empty() && value.data() >= target.row->payload().data() &&
      value.data() < target.row->payload().data() + target.row->payload().size()) {
    value = payload_.assign(value);
  }
  char head[kMaxShortHeadBytes];
  const auto head_bytes = static_cast<size_t>(write_string_head(head, stored) - head);
  rows_.write_key(target, sort, head_bytes + value.size());
  char* const to = target.row->payload_data();
  std::memcpy(to, head, head_bytes);
  if (!value.empty()) std::memcpy(to + head_bytes, value.data(), value.size());
  account(target, sort, before, standing_of(stored, target.hash, logs_));
}

// The value stays where it is if the row has room, and the head keeps its size.
void KeyWriter::splice_string(KeyTarget& target, StringForm& form, uint64_t offset, std::string_view bytes,
                              const RowStanding& before) {
  const uint64_t sort = target.sort();
  if (form.has(kShapeChunked)) {
    chunks_.splice(form, offset, bytes, DirtySet::bucket_of(sort));
    return store_string(target, form, before);
  }
  char head[kMaxShortHeadBytes];
  const auto head_bytes = static_cast<size_t>(write_string_head(head, form) - head);
  const size_t old_size = form.value.size();
  const size_t size = std::max<size_t>(old_size, offset + bytes.size());
  if (head_bytes + old_size != target.row->payload().size() || !rows_.writes_in_place(*target.row, head_bytes + size)) {
    splice(payload_.assign(form.value), offset, bytes);
    form.value = payload_;
    return store_string(target, form, before);
  }
  rows_.write_key(target, sort, head_bytes + size);
  char* const value = std::copy_n(head, head_bytes, target.row->payload_data());
  if (offset > old_size) std::fill(value + old_size, value + offset, '\0');
  bytes.copy(value + offset, bytes.size());
  account(target, sort, before, standing_of(form, target.hash, logs_));
}

bool KeyWriter::try_long_string(KeyTarget& target, const KeyState& state, const RowStanding& before) {
  if (!LongString::can_hold(state)) return false;
  StoredString string(chunks_, meta_.new_generation(), DirtySet::bucket_of(target.sort()));
  string.assign(state);
  store_outline(target, string, before);
  return true;
}

void KeyWriter::store_outline(KeyTarget& target, const StoredString& string, const RowStanding& before) {
  if (StringForm form; to_string_form(string.outline(), logs_, form)) {
    form.shape |= kShapeChunked;
    form.generation = string.rows().generation;
    form.size = string.size();
    return store_string(target, form, before);
  }
  payload_.clear();
  Encoder out(payload_);
  write_outline_head(string.rows(), out);
  string.outline().encode(out);
  store_payload(target, before, standing_of(payload_, target.hash, logs_));
}

// --- collections

Collection& KeyWriter::create_pages(const KeyTarget& target, CollectionForm& form) {
  form.large = true;
  form.generation = meta_.new_generation();
  return collections_.create(form.kind, form.generation, target.sort());
}

Elements& KeyWriter::move_to_pages(const KeyTarget& target, CollectionForm& form, Elements& elements) {
  Collection& pages = create_pages(target, form);
  elements.visit([&](const ElementView& element) { pages.put(element, nullptr); });
  return pages;
}

void KeyWriter::store_collection(KeyTarget& target, CollectionForm& form, Elements& elements,
                                 const RowStanding& before) {
  if (form.count == 0) {
    if (form.has_ttl) {
      store_general(target, collection_state(form, elements, logs_), before);
    } else if (target.row) {
      store_absent(target, before);
    }
    if (form.large) collections_.drop(form.generation);
    return;
  }
  if (!std::exchange(form.deadlines_exact, true)) form.deadlines = elements.deadlines();
  if (!form.large && !fits_inline(form)) move_to_pages(target, form, elements);
  if (form.large) {
    collections_.cached(form.generation)->describe(form);
    collections_.account(form.generation);
  }
  payload_.clear();
  append_collection_form(form, payload_);
  store_payload(target, before, standing_of(form));
}

void KeyWriter::add_elements(KeyTarget& target, CollectionForm& form, const KeyState& state) {
  const RowStanding before = standing_of(form);
  InlineElements small(form);
  Elements& elements = form.large ? collections_.open(form, target.sort()) : move_to_pages(target, form, small);
  CollectionJoin join(form, elements, logs_, target.hash, meta_.applied());
  for (const ElementState& element : state.elements()) join.install(element);
  store_collection(target, form, elements, before);
}

// Returns false if the state is no collection of one kind, or is ahead of `as_of`, as a row can be during a replay.
bool KeyWriter::try_collection(KeyTarget& target, const KeyState& state, const Clock& as_of,
                               const RowStanding& before) {
  CollectionForm form;
  bool any = false;
  for (const ElementState& element : state.elements()) {
    if (!covers_all_versions(as_of, element)) return false;
    if (element.kind == ElementKind::kTtl) continue;
    if (!is_collection(element.kind) || (any && element.kind != form.kind)) return false;
    form.kind = element.kind;
    any = true;
  }
  if (!any || as_of.empty() || !logs_.index_all(as_of)) return false;
  InlineElements small(form);
  const bool many = state.elements().size() > kMaxInline + 1;
  Elements& elements = many ? static_cast<Elements&>(create_pages(target, form)) : small;
  CollectionJoin join(form, elements, logs_, target.hash, as_of);
  for (const ElementState& element : state.elements()) join.install(element);
  store_collection(target, form, elements, before);
  return true;
}

}  // namespace capstan::lmdb_store
