#include "lmdb-store/keyspace/row_standing.h"

#include "base/check.h"
#include "lmdb-store/rows/outline_form.h"
#include "quorum/model/element_value.h"
#include "quorum/model/key_state.h"
#include "quorum/model/version.h"

namespace capstan::lmdb_store {

RowStanding standing_of(const StringForm& form, uint64_t hash, const LogDictionary& logs) {
  RowStanding standing;
  standing.exists = true;
  standing.expire_at_ms = form.expire_at_ms;
  const Dot dot{logs.at(form.dot.log), form.dot.number};
  standing.digest = plain_digest(hash, ElementKind::kString, {}, dot, form.amended_last);
  if (form.has(kShapeChunked)) standing.generation = form.generation;
  if (form.has(kShapeTtl)) {
    const Dot ttl{logs.at(form.ttl_dot.log), form.ttl_dot.number};
    standing.digest += plain_digest(hash, ElementKind::kTtl, {}, ttl, 0);
  }
  return standing;
}

RowStanding standing_of(const CollectionForm& form) {
  RowStanding standing;
  standing.exists = true;
  standing.digest = form.digest;
  standing.expire_at_ms = expiry_time_of(form);
  if (form.large) standing.generation = form.generation;
  standing.pages = form.large;
  standing.deadlines = form.deadlines;
  return standing;
}

RowStanding standing_of(std::string_view payload, uint64_t hash, const LogDictionary& logs) {
  if (payload.empty()) return {};
  StringForm form;
  if (parse_string_form(payload, form)) return standing_of(form, hash, logs);
  CollectionForm collection;
  if (parse_collection_form(payload, collection)) return standing_of(collection);
  RowStanding standing;
  KeyState state;
  Decoder in = key_state_decoder(payload);
  CHECK(KeyState::decode(in, state) && in.done(), "a key row is malformed");
  standing.exists = state.exists();
  standing.generation = string_rows(payload).value_or(StringRows{}).generation;
  standing.digest = state.digest(hash);
  standing.expire_at_ms = state.expire_at_ms();
  standing.deadlines = state.field_deadlines();
  return standing;
}

int64_t expiry_time_of(const CollectionForm& form) {
  if (!form.has_ttl) return kNeverExpires;
  std::string scratch;
  return time_in(value_in(form.ttl, ElementKind::kTtl, scratch));
}

}  // namespace capstan::lmdb_store
