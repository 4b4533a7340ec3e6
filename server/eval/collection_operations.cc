#include "server/eval/collection_operations.h"

#include <vector>

#include "base/check.h"
#include "lmdb-store/keyspace/read_ahead.h"

namespace capstan {

using lmdb_store::ElementView;

static uint64_t first_hashed_word(ElementKind kind, uint64_t word) {
  return word == 0 && kind == ElementKind::kJson ? 1 : word;
}

CollectionRead CollectionOperations::find(const KeyRef& key, ElementKind kind) {
  const LoadedKey& loaded = state_.view.load_resolved(key);
  if (!loaded.exists) return {Lookup::kMissing};
  if (loaded.kind != kind) return {Lookup::kWrongType};
  return {Lookup::kFound, state_.view.element_count()};
}

// --- reads

// A command that lists short elements also needs memory for each of them.
inline void CollectionOperations::charge_read(const ElementView& element) {
  constexpr uint64_t kBytesPerElement = 32;
  state_.writes.memory.charge(element.place.id.size() + element.value.size() + kBytesPerElement);
}

inline std::string_view CollectionOperations::resolve(const KeyRef& key, const ElementView& element, ElementKind kind) {
  return element.general ? resolve_general(key, element, kind) : element.value;
}

[[gnu::noinline]] std::string_view CollectionOperations::resolve_general(const KeyRef& key, const ElementView& element,
                                                                         ElementKind kind) {
  if (kind == ElementKind::kMember) return "";
  const Versions versions = lmdb_store::versions_of(element, state_.keyspace.logs());
  return buffers_.emplace_back(state_.conflicts.read_value(key, kind, element.place.id, versions, resolved_));
}

// The siblings of an expired field are no conflict.
inline Element CollectionOperations::show_uncharged(const KeyRef& key, const ElementView& element, ElementKind kind) {
  const int64_t at_ms = element.deadline.at_ms;
  if (element.general && has_passed(at_ms, field_time_ms())) [[unlikely]]
    return {element.place.id, lmdb_store::value_in(element, kind, buffers_.emplace_back()), at_ms};
  return {element.place.id, resolve(key, element, kind), at_ms};
}

inline Element CollectionOperations::show(const KeyRef& key, const ElementView& element, ElementKind kind) {
  charge_read(element);
  return show_uncharged(key, element, kind);
}

// Precondition: the key is loaded, and exists.
inline bool CollectionOperations::find_live(const KeyRef& key, std::string_view id, ElementView& out) {
  if (!state_.view.elements().find(id, out)) return false;
  charge_read(out);
  if (!has_passed(out.deadline.at_ms, field_time_ms())) [[likely]]
    return true;
  depend_on_expired(key, id);
  return false;
}

std::optional<std::string_view> CollectionOperations::element(const KeyRef& key, std::string_view id) {
  const LoadedKey& loaded = state_.view.load(key);
  ElementView found;
  if (!loaded.exists || !find_live(key, id, found)) return std::nullopt;
  return resolve(key, found, loaded.kind);
}

std::optional<Element> CollectionOperations::field(const KeyRef& key, std::string_view id) {
  ElementView found;
  if (!state_.view.load(key).exists || !find_live(key, id, found)) return std::nullopt;
  return Element{id, resolve(key, found, ElementKind::kField), state_.writes.visible_expiry(found.deadline.at_ms)};
}

ElementPeek CollectionOperations::peek(const KeyRef& key, std::string_view id) {
  const LoadedKey& loaded = state_.view.load(key);
  ElementView found;
  if (!loaded.exists || !find_live(key, id, found)) return {};
  if (found.has_several_versions()) return {true, std::nullopt};
  return {true, resolve(key, found, loaded.kind)};
}

Element CollectionOperations::at(const KeyRef& key, uint64_t rank) {
  std::optional<Element> found;
  walk(key, rank, false, [&](const Element& element) {
    found = element;
    return false;
  });
  CHECK(found, "a collection has fewer elements than it said");
  return *found;
}

void CollectionOperations::for_each(const KeyRef& key, Visitor visit) {
  walk(key, 0, false, [&](const Element& element) {
    if (!is_expired(element)) visit(element);
    return true;
  });
}

void CollectionOperations::walk(const KeyRef& key, uint64_t rank, bool backwards,
                                absl::FunctionRef<bool(const Element&)> visit) {
  const LoadedKey& loaded = state_.view.load(key);
  if (!loaded.exists) return;
  const ElementKind kind = loaded.kind;
  state_.view.ordered_elements(key).walk(rank, backwards,
                                         [&](const ElementView& element) { return visit(show(key, element, kind)); });
}

void CollectionOperations::walk_for_reply(const KeyRef& key, uint64_t rank, bool backwards,
                                          absl::FunctionRef<bool(const Element&)> visit) {
  const LoadedKey& loaded = state_.view.load(key);
  if (!loaded.exists) return;
  const ElementKind kind = loaded.kind;
  state_.view.ordered_elements(key).walk(
      rank, backwards, [&](const ElementView& element) { return visit(show_uncharged(key, element, kind)); });
}

void CollectionOperations::walk_for_reply(const KeyRef& key, uint64_t rank, bool backwards, uint64_t count,
                                          Visitor visit) {
  if (count == 0) return;
  const LoadedKey& loaded = state_.view.load(key);
  if (!loaded.exists) return;
  const ElementKind kind = loaded.kind;
  state_.view.ordered_elements(key).walk(rank, backwards, [&](const ElementView& element) {
    visit(show_uncharged(key, element, kind));
    return --count > 0;
  });
}

void CollectionOperations::walk_from(const KeyRef& key, std::string_view id,
                                     absl::FunctionRef<bool(const Element&)> visit) {
  const LoadedKey& loaded = state_.view.load(key);
  if (!loaded.exists) return;
  const ElementKind kind = loaded.kind;
  state_.view.elements().walk_from(lmdb_store::place_by_position(id),
                                   [&](const ElementView& element) { return visit(show(key, element, kind)); });
}

uint64_t CollectionOperations::rank(const KeyRef& key, const lmdb_store::Place& place) {
  return state_.view.load(key).exists ? state_.view.ordered_elements(key).rank(place) : 0;
}

uint64_t CollectionOperations::scan(const KeyRef& key, uint64_t cursor, uint64_t count, Visitor visit) {
  bool met_expired = false;
  const uint64_t next = scan_stored(key, cursor, count, [&](const Element& element) {
    if (!is_expired(element)) return visit(element);
    met_expired = true;
  });
  if (met_expired) depend_on_all_expired(key);
  return next;
}

uint64_t CollectionOperations::scan_stored(const KeyRef& key, uint64_t cursor, uint64_t count, Visitor visit) {
  constexpr unsigned kBelowCursor = 64 - lmdb_store::kScanPositionBits;
  const LoadedKey& loaded = state_.view.load_resolved(key);
  if (!loaded.exists) return 0;
  const ElementKind kind = loaded.kind;
  // As in Redis, a small collection is returned whole: its order changes when it grows.
  if (find(key, kind).size <= lmdb_store::kMaxInline) {
    walk(key, 0, false, [&](const Element& element) {
      if (!is_json_edit(kind, element.id)) visit(element);
      return true;
    });
    return 0;
  }
  uint64_t visited = 0, last = cursor, next = 0;
  state_.view.elements().scan(first_hashed_word(kind, cursor << kBelowCursor), [&](const ElementView& element) {
    const uint64_t position = element.place.word >> kBelowCursor;
    // Elements with the same position belong to one call.
    if (visited >= count && position != last) {
      next = position;
      return false;
    }
    last = position;
    ++visited;
    visit(show(key, element, kind));
    return true;
  });
  return next;
}

void CollectionOperations::for_each_hashed(const KeyRef& key, uint64_t first, uint64_t last, Visitor visit) {
  const LoadedKey& loaded = state_.view.load(key);
  if (!loaded.exists) return;
  const ElementKind kind = loaded.kind;
  state_.view.elements().scan(first_hashed_word(kind, first), [&](const ElementView& element) {
    if (element.place.word > last) return false;
    if (!has_passed(element.deadline.at_ms, field_time_ms())) visit(show(key, element, kind));
    return true;
  });
}

uint8_t CollectionOperations::encoding_flags(const KeyRef& key) {
  const LoadedKey& loaded = state_.view.load(key);
  if (!loaded.is_decoded) return loaded.collection_form.met;
  // A decoded key has no history, so only its present elements count.
  uint8_t flags = 0;
  uint64_t count = 0;
  state_.view.elements().visit(
      [&](const ElementView& element) { flags |= lmdb_store::met_by(loaded.kind, element, ++count); });
  return flags;
}

// Changes that are not applied yet may hide some of the stored elements. Fetching those too does no harm.
void CollectionOperations::throw_if_any_cold(const KeyRef& key, size_t count, IdAt id_at) {
  const LoadedKey& loaded = state_.view.load(key);
  lmdb_store::CollectionForm form;
  if (!loaded.exists || loaded.row == nullptr || !lmdb_store::parse_collection_form(loaded.row->payload(), form))
    return;
  if (!form.large || form.kind != loaded.kind) return;
  lmdb_store::Collection& pages = state_.keyspace.collections().pages(form, loaded.row->sort_key);
  std::vector<lmdb_store::MissingPage> missing;
  for (size_t i = 0; i < count; ++i) pages.want(id_at(i), {&missing, count});
  if (!missing.empty()) throw pages.cold_data(missing);
}

bool CollectionOperations::read_ahead(const KeyRef& key, uint64_t rank, uint64_t count) {
  const LoadedKey& loaded = state_.view.load(key);
  const lmdb_store::CollectionForm& form = loaded.collection_form;
  if (count == 0 || !loaded.is_collection || loaded.changed || !form.large || !state_.rows.reads_ahead()) return false;
  lmdb_store::Collection& pages = state_.keyspace.collections().pages(form, loaded.row->sort_key);
  return state_.rows.request_all(lmdb_store::read_ahead_elements(pages, form, rank, count));
}

// --- expired hash fields

void CollectionOperations::depend_on_expired(const KeyRef& key, std::string_view id) {
  if (state_.view.removes_expired() && state_.conflicts.read_expired_field(key, id))
    state_.notifier.notify(EventClass::kHash, "hexpired", key);
}

// Removing a few is enough. The record's timestamp keeps later leaders from seeing the others as live.
void CollectionOperations::depend_on_all_expired(const KeyRef& key) {
  constexpr unsigned kMaxRemovedFields = 128;
  if (!state_.view.removes_expired()) return;
  unsigned removed = 0;
  uint64_t name_bytes = 0;
  state_.view.elements().visit_expired(field_time_ms(), [&](std::string_view id) {
    depend_on_expired(key, id);
    name_bytes += id.size();
    return ++removed < kMaxRemovedFields && name_bytes < kMaxExpiredNameBytes;
  });
}

uint64_t CollectionOperations::live_size(const KeyRef& key) {
  const LoadedKey& loaded = state_.view.load(key);
  if (!loaded.exists) return 0;
  if (!has_passed(loaded.first_deadline_ms, field_time_ms())) return state_.view.element_count();
  const uint64_t expired = state_.view.elements().count_expired(field_time_ms());
  if (expired != 0) depend_on_all_expired(key);
  return state_.view.element_count() - expired;
}

uint64_t CollectionOperations::remove_expired_fields(const KeyRef& key, uint64_t limit,
                                                     std::optional<int64_t> before_ms) {
  const int64_t time_ms = before_ms.value_or(field_time_ms());
  const LoadedKey& loaded = state_.view.load(key);
  if (loaded.fields_expired) return state_.view.element_count();  // load() has removed the key
  if (!loaded.exists || !has_passed(loaded.first_deadline_ms, time_ms)) return 0;
  std::vector<std::string_view> ids;
  state_.view.elements().visit_expired(time_ms, [&](std::string_view id) {
    ids.push_back(state_.writes.effects.keep(id));
    return ids.size() < limit && state_.writes.effects.kept_bytes() < kMaxExpiredNameBytes;
  });
  for (const std::string_view id : ids)
    state_.changes.add(key, {.action = ElementEffect::Action::kRemove, .kind = ElementKind::kField, .id = id});
  state_.writes.expired.fields += ids.size();
  if (!ids.empty()) state_.notifier.notify(EventClass::kHash, "hexpired", key);
  state_.view.invalidate();
  return ids.size();
}

// A weak command removes an expired field only by writing it again.
void CollectionOperations::report_replaced_expired(const KeyRef& key, std::span<const Element> fields) {
  const auto count = static_cast<uint64_t>(std::ranges::count_if(fields, [&](const Element& field) {
    ElementView found;
    return state_.view.elements().find(field.id, found) && has_passed(found.deadline.at_ms, field_time_ms());
  }));
  state_.writes.expired.fields += count;
  if (count != 0) state_.notifier.notify(EventClass::kHash, "hexpired", key);
}

// --- writes

inline void CollectionOperations::prepare_put(const KeyRef& key, const LoadedKey& loaded,
                                              std::span<const Element> elements) {
  if (!state_.writes.strong && loaded.exists && has_passed(loaded.first_deadline_ms, field_time_ms())) [[unlikely]]
    report_replaced_expired(key, elements);
  state_.writer.prepare_put(key, loaded);
}

uint64_t CollectionOperations::put(const KeyRef& key, ElementKind kind, std::span<const Element> elements) {
  state_.writer.charge_elements(key, elements);
  prepare_put(key, state_.view.load(key), elements);
  const uint64_t first_puts = state_.writer.put_elements(key, kind, elements);
  state_.view.invalidate();
  return first_puts;
}

void CollectionOperations::assign(const KeyRef& key, ElementKind kind, std::span<const Element> elements) {
  state_.writer.prepare_overwrite(key);
  state_.changes.remove(key);
  state_.writer.put_collection(key, kind, elements);
  state_.view.invalidate();
}

bool CollectionOperations::remove(const KeyRef& key, ElementKind kind, std::span<const std::string_view> ids) {
  const CollectionRead read = find(key, kind);
  CHECK(read.lookup == Lookup::kFound && ids.size() <= read.size);
  const bool removes_key = ids.size() == (kind == ElementKind::kField ? live_size(key) : read.size);
  if (removes_key) {
    state_.changes.remove(key);
  } else {
    uint64_t bytes = key.name.size();
    for (const std::string_view id : ids) bytes += id.size();
    state_.writes.memory.charge_write(bytes, ids.size());
    state_.changes.add_many(key, kind, ids.size(), [ids](size_t i, ElementEffect& effect) {
      effect.action = ElementEffect::Action::kRemove;
      effect.id = ids[i];
    });
  }
  state_.view.invalidate();
  return removes_key;
}

void CollectionOperations::change(const KeyRef& key, ElementKind kind, std::span<const ElementChange> changes) {
  uint64_t bytes = key.name.size();
  for (const auto& [id, value] : changes) bytes += id.size() + (value ? value->size() : 0);
  state_.writes.memory.charge_write(bytes, changes.size());
  state_.writer.prepare_put(key, state_.view.load(key));
  state_.changes.add_many(key, kind, changes.size(), [changes](size_t i, ElementEffect& effect) {
    const auto& [id, value] = changes[i];
    effect.action = value ? ElementEffect::Action::kPut : ElementEffect::Action::kRemove;
    effect.id = id;
    effect.value = value.value_or(std::string_view());
  });
  state_.view.invalidate();
}

void CollectionOperations::replace(const KeyRef& key, ElementKind kind, std::string_view id, const Element& by) {
  CHECK(id != by.id);
  const ElementChange changes[] = {{by.id, by.value}, {id, std::nullopt}};
  change(key, kind, changes);
}

// Chooses the version that the increment amends. Returns false if the sum has to be put instead.
bool CollectionOperations::set_anchor(const KeyRef& key, const LoadedKey& loaded, const ElementView& element,
                                      ElementEffect& increment) {
  lmdb_store::Keyspace& keyspace = state_.keyspace;
  if (!loaded.is_decoded && !element.general) {
    increment.anchor = {keyspace.logs().at(element.dot.log), element.dot.number};
    return true;
  }
  const Versions versions = loaded.is_decoded ? loaded.state->find(increment.kind, increment.id)->versions
                                              : lmdb_store::versions_of(element, keyspace.logs());
  return state_.conflicts.anchor(key, versions, state_.writes.dot().log, keyspace.meta().applied(), increment);
}

void CollectionOperations::add(const KeyRef& key, ElementKind kind, std::string_view id, const Number& addend,
                               std::string_view sum) {
  state_.writes.memory.charge_write(key.name.size() + id.size(), 1);
  const LoadedKey& loaded = state_.view.load(key);
  ElementView found;
  const bool exists = loaded.exists && find_live(key, id, found);
  ElementEffect increment;
  increment.action = ElementEffect::Action::kAdd;
  increment.kind = kind;
  increment.id = id;
  increment.addend = addend;
  if (exists && set_anchor(key, loaded, found, increment) && state_.writer.prepare_amendment(key, increment)) {
    state_.changes.add(key, increment);
    return state_.view.invalidate();
  }
  prepare_put(key, loaded, {{{id, sum}}});
  ElementEffect result;
  result.kind = kind;
  result.id = id;
  result.value = state_.writes.effects.keep(sum);
  result.additive = !exists;
  if (exists) result.deadline.at_ms = found.deadline.at_ms;
  if (!exists) result.origin = state_.writer.origin(Origin::kCounter);
  state_.changes.add(key, result);
  state_.view.invalidate();
}

void CollectionOperations::amend(const KeyRef& key, ElementKind kind, std::string_view id, std::string_view value) {
  state_.writes.memory.charge_write(key.name.size() + id.size() + value.size(), 1);
  const Versions versions = state_.view.versions(key, kind, id);
  CHECK(versions.size() == 1 && state_.writes.dot().log.agreed());
  state_.changes.add(
      key,
      {.action = ElementEffect::Action::kAssign, .kind = kind, .id = id, .value = value, .anchor = versions[0].dot});
  state_.view.invalidate();
}

// Chooses the amendment's anchor, and a timestamp above all that it has seen. Returns false if reads would not show the
// new deadline.
bool CollectionOperations::amend_deadline(const KeyRef& key, const ElementView& element, ElementEffect& amendment) {
  const LoadedKey& loaded = state_.view.load(key);
  const RecordHead head = state_.writes.head();
  Hlc& changed = amendment.deadline.changed;
  changed = std::max(head.hlc, Hlc{element.deadline.changed.value + 1});
  if (!set_anchor(key, loaded, element, amendment)) return false;
  if (!loaded.is_decoded && !element.general) return true;
  Versions versions = state_.view.versions(key, ElementKind::kField, amendment.id);
  for (const Version& version : versions) changed = std::max(changed, Hlc{version.deadline.changed.value + 1});
  join_element(versions, amendment, head, Replay::kNo);
  return deadline_of(versions) == amendment.deadline.at_ms;
}

// An amendment keeps concurrent increments, and does not undo a concurrent HSET or HDEL as a put would.
void CollectionOperations::set_deadline(const KeyRef& key, std::string_view id, int64_t expire_at_ms) {
  if (state_.writes.before_expiry) return;
  state_.writes.memory.charge_write(key.name.size() + id.size(), 1);
  ElementView found;
  CHECK(state_.view.load(key).exists && state_.view.elements().find(id, found));
  ElementEffect amendment{.action = ElementEffect::Action::kExpire, .kind = ElementKind::kField, .id = id};
  amendment.deadline.at_ms = expire_at_ms;
  if (amend_deadline(key, found, amendment) && state_.writes.effects.may_amend(key.database, key.name, amendment)) {
    state_.changes.add(key, amendment);
    return state_.view.invalidate();
  }
  const Element rewritten{id, state_.writes.effects.keep(element(key, id).value()), expire_at_ms};
  put(key, ElementKind::kField, {&rewritten, 1});
}

}  // namespace capstan
