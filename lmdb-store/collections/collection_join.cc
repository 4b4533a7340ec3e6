#include "lmdb-store/collections/collection_join.h"

#include <algorithm>
#include <bit>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "base/check.h"
#include "base/number_text.h"
#include "quorum/model/blind_increment.h"
#include "quorum/model/element_value.h"
#include "quorum/model/resolve.h"
#include "quorum/model/version.h"

namespace capstan::lmdb_store {

using Action = ElementEffect::Action;

namespace {

[[gnu::noinline]] Versions decoded(std::string_view bytes) {
  Versions versions;
  Decoder in(bytes);
  CHECK(decode_versions(in, versions) && in.done() && !versions.empty(), "an element's versions are malformed");
  return versions;
}

}  // namespace

bool has_contested_score(const ElementView& element) {
  return element.general && is_contested_score(decoded(element.value));
}

void ElementsReader::contested_members(std::vector<std::string>& out) {
  visit([&](const ElementView& element) {
    if (has_contested_score(element)) out.emplace_back(element.place.id);
  });
}

FieldDeadlines ElementsReader::deadlines() {
  FieldDeadlines found;
  visit([&](const ElementView& element) { found.add(element.deadline.at_ms); });
  return found;
}

uint64_t ElementsReader::count_expired(int64_t now_ms) {
  uint64_t count = 0;
  visit([&](const ElementView& element) { count += has_passed(element.deadline.at_ms, now_ms); });
  return count;
}

void ElementsReader::visit_expired(int64_t now_ms, IdVisitor f) {
  bool more = true;
  visit([&](const ElementView& element) {
    if (more && has_passed(element.deadline.at_ms, now_ms)) more = f(element.place.id);
  });
}

Versions versions_of(const ElementView& element, const LogDictionary& logs) {
  if (element.general) return decoded(element.value);
  Versions versions(1);
  Version& version = versions[0];
  version.dot = {logs.at(element.dot.log), element.dot.number};
  version.hlc = element.hlc;
  version.additive = element.additive;
  if (element.counter) version.origin = Origin::kCounter;
  version.value = element.value;
  version.deadline = element.deadline;
  if (element.amended_last != 0) version.amendments.push_back({version.dot.log, element.amended_last, {}});
  return versions;
}

ElementView view_of(std::string_view id, const Versions& versions, LogDictionary& logs, std::string& bytes) {
  ElementView element;
  element.place.id = id;
  const Version& version = versions[0];
  const bool unamended = version.amendments.empty();
  const bool plain = versions.size() == 1 && version.bound.empty() && !is_blind_increment(version) &&
                     (unamended || (version.amendments.size() == 1 && version.dot.log.agreed() &&
                                    version.amendments[0].log == version.dot.log));
  const auto log = plain ? logs.index_of(version.dot.log) : std::nullopt;
  bytes.clear();
  if (!log) {
    Encoder out(bytes);
    encode_versions(versions, out);
    element.general = true;
    element.deadline.at_ms = deadline_of(versions);
  } else {
    bytes = version.value;
    element.dot = {*log, version.dot.number};
    element.hlc = version.hlc;
    element.deadline = version.deadline;
    element.additive = version.additive;
    element.counter = version.origin == Origin::kCounter;
    if (!unamended) element.amended_last = version.amendments[0].last;
  }
  element.value = bytes;
  return element;
}

uint64_t element_digest(uint64_t key_hash, ElementKind kind, std::string_view id, const ElementView& element,
                        const LogDictionary& logs) {
  if (!element.general) {
    const Dot dot{logs.at(element.dot.log), element.dot.number};
    const uint64_t digest = plain_digest(key_hash, kind, id, dot, element.amended_last);
    return element.deadline.changed == Hlc() ? digest : with_deadline(digest, element.deadline);
  }
  uint64_t sum = 0;
  for (const Version& version : decoded(element.value)) sum += version_digest(key_hash, kind, id, version);
  return sum;
}

[[gnu::noinline]] std::string_view value_in(const ElementView& element, ElementKind kind, std::string& scratch) {
  if (!element.general) return element.value;
  const Versions versions = decoded(element.value);
  // A view of a version would not outlive it.
  std::string joined;
  return scratch = *value_of(versions, joined, kind);
}

double score_in(const ElementView& element) {
  std::string scratch;
  const std::string_view value = value_in(element, ElementKind::kScore, scratch);
  CHECK(value.size() == sizeof(double), "a score has eight bytes");
  return std::bit_cast<double>(load_le<uint64_t>(value.data()));
}

KeyState collection_state(const CollectionForm& form, ElementsReader& elements, const LogDictionary& logs) {
  KeyState state;
  const auto add = [&](ElementKind kind, const ElementView& element) {
    state.add({kind, std::string(element.place.id), versions_of(element, logs)});
  };
  elements.visit([&](const ElementView& element) { add(form.kind, element); });
  if (form.has_ttl) add(ElementKind::kTtl, form.ttl);
  return state;
}

std::optional<ElementKind> collection_put_by(const KeyEffect& effect) {
  for (const ElementEffect& element : effect.elements) {
    if (element.action == Action::kPut && is_collection(element.kind)) return element.kind;
  }
  return std::nullopt;
}

bool puts_only(const KeyEffect& effect, ElementKind kind) {
  return std::all_of(effect.elements.begin(), effect.elements.end(), [kind](const ElementEffect& element) {
    return element.kind == kind || element.kind == ElementKind::kTtl || element.action != Action::kPut;
  });
}

bool CollectionJoin::apply(const KeyEffect& effect, const RecordHead& head, Replay replay) {
  bool changed = effect.remove && remove_all(head.context);
  for (const ElementEffect& element : effect.elements) {
    if (element.kind == ElementKind::kTtl) {
      changed |= join_ttl(element, head, replay);
    } else if (element.kind == form_.kind) {
      changed |= join_element(element, head, replay);
    } else {
      CHECK(element.action != Action::kPut, "a collection of two kinds of elements");
    }
  }
  if (changed) touch(head.dot);
  return changed;
}

void CollectionJoin::replace(const ElementEffect& effect, const ElementView* original, const RecordHead& head) {
  Joined joined = join(original, effect, head, Replay::kNo);
  if (!joined.changed && original != nullptr) joined.element = *original;
  if (!joined.changed) joined.exists = original != nullptr;
  touch(head.dot);
  if (effect.kind == ElementKind::kTtl) {
    account(ElementKind::kTtl, {}, form_.has_ttl ? &form_.ttl : nullptr, joined);
    form_.has_ttl = false;
    if (joined.exists) store_ttl(joined.element);
    return;
  }
  ElementView found;
  const ElementView* const present = elements_.find(effect.id, found) ? &found : nullptr;
  account(form_.kind, effect.id, present, joined);
  if (joined.exists) {
    joined.element.place.id = effect.id;
    store_element(joined.element, present);
  } else if (present != nullptr) {
    elements_.erase(found);
    --form_.count;
  }
}

void CollectionJoin::touch(const Dot& dot) {
  const auto log = logs_.index_of(dot.log);
  if (!log) return;  // only in an evaluation's view: the keyspace takes the general form when the dictionary is full
  const size_t before = form_.touched.size();
  form_.touch({*log, dot.number});
  if (form_.touched.size() != before) form_.forget_retired(applied_, logs_);
}

// Nothing is left that could tell which records the key had in earlier lives. Replaying one of them without the one
// that removed it again would bring it back; so all are taken for contained, as they are.
void CollectionJoin::begin_life() {
  form_.count = form_.digest = 0;
  form_.met = form_.ordered_by_score() ? kMetSiblingsTracked : 0;
  form_.latest = {};
  form_.has_ttl = false;
  form_.deadlines = {};
  form_.touched.clear();
  for (const Dot& dot : applied_.without_retired(logs_.replay_floor())) touch(dot);
}

bool CollectionJoin::remove_all(const Clock& context) {
  std::vector<std::string> ids;
  elements_.visit([&](const ElementView& element) { ids.emplace_back(element.place.id); });
  ElementEffect removal;
  removal.action = Action::kRemove;
  removal.kind = form_.kind;
  const RecordHead head{{}, {}, context};
  bool changed = false;
  for (const std::string& id : ids) {
    removal.id = id;
    changed |= join_element(removal, head, Replay::kNo);
  }
  removal.kind = ElementKind::kTtl;
  removal.id = {};
  return join_ttl(removal, head, Replay::kNo) || changed;
}

bool CollectionJoin::covers(const ElementView& element, const Clock& context) const {
  return context.covers(Dot{logs_.at(element.dot.log), element.dot.number});
}

bool CollectionJoin::join_element(const ElementEffect& effect, const RecordHead& head, Replay replay) {
  ElementView found;
  const bool there = elements_.find(effect.id, found);
  const ElementView* const old = there ? &found : nullptr;
  const Joined joined = join(old, effect, head, replay);
  if (!joined.changed) return false;
  account(form_.kind, effect.id, old, joined);
  if (joined.exists) {
    store_element(joined.element, old);
  } else {
    elements_.erase(found);
    --form_.count;
  }
  return true;
}

void CollectionJoin::store_element(const ElementView& element, const ElementView* old) {
  if (old == nullptr) ++form_.count;
  meet(element);
  elements_.put(element, old);
}

void CollectionJoin::install(const ElementState& element) {
  ElementView found;
  const ElementView* old = elements_.find(element.id, found) ? &found : nullptr;
  if (element.kind == ElementKind::kTtl) old = form_.has_ttl ? &form_.ttl : nullptr;
  Joined joined{.changed = true, .exists = true, .element = view_of(element.id, element.versions, logs_, value_)};
  account(element.kind, element.id, old, joined);
  if (element.kind == ElementKind::kTtl) return store_ttl(joined.element);
  store_element(joined.element, old);
}

void CollectionJoin::store_ttl(const ElementView& ttl) {
  ttl_value_ = ttl.value;
  form_.has_ttl = true;
  form_.ttl = ttl;
  form_.ttl.value = ttl_value_;
}

bool CollectionJoin::join_ttl(const ElementEffect& effect, const RecordHead& head, Replay replay) {
  const ElementView* const old = form_.has_ttl ? &form_.ttl : nullptr;
  const Joined joined = join(old, effect, head, replay);
  if (!joined.changed) return false;
  account(ElementKind::kTtl, {}, old, joined);
  form_.has_ttl = false;
  if (joined.exists) store_ttl(joined.element);
  return true;
}

CollectionJoin::Joined CollectionJoin::join(const ElementView* old, const ElementEffect& effect, const RecordHead& head,
                                            Replay replay) {
  Joined joined;
  const bool nothing_stays =
      old == nullptr ? effect.binds.empty() : !effect.has_over && !old->general && covers(*old, head.context);
  if (nothing_stays && effect.action == Action::kRemove) {
    joined.changed = old != nullptr;
    return joined;
  }
  if (nothing_stays && effect.action == Action::kPut && !is_blind_increment(effect, head.dot.log)) {
    if (const auto log = logs_.index_of(head.dot.log)) {
      joined.changed = joined.exists = true;
      joined.element.place.id = effect.id;
      joined.element.value = effect.value;
      joined.element.dot = {*log, head.dot.number};
      joined.element.hlc = effect.stamp.value_or(head.hlc);
      joined.element.deadline = effect.deadline;
      joined.element.additive = effect.additive;
      joined.element.counter = effect.origin == Origin::kCounter;
      return joined;
    }
  }
  if (old == nullptr || !amend_in_place(*old, effect, head, replay, joined))
    joined = join_versions(old, effect, head, replay);
  return joined;  // the same object on every path, so that it is not copied
}

// The fast path for a version that no other log amended: a new deadline, or log R's addition or assignment. Returns
// false if it does not apply.
bool CollectionJoin::amend_in_place(const ElementView& old, const ElementEffect& effect, const RecordHead& head,
                                    Replay replay, Joined& joined) {
  const LogId log = head.dot.log;
  const bool adds = effect.action == Action::kAdd;
  const bool keeps_value = effect.action == Action::kExpire;
  const bool changes_own = (adds || effect.action == Action::kAssign) && log.agreed() && effect.anchor.log == log;
  if ((!keeps_value && !changes_own) || effect.has_over || old.general ||
      effect.anchor != Dot{logs_.at(old.dot.log), old.dot.number}) {
    return false;
  }
  joined.exists = true;
  if (keeps_value && effect.deadline <= old.deadline) return true;
  if (!keeps_value && head.dot.number <= old.amended_last) {
    CHECK(replay == Replay::kYes, "an amendment came twice");
    return true;
  }
  joined.changed = true;
  joined.element = old;
  joined.element.place.id = effect.id;
  joined.element.deadline = std::max(old.deadline, effect.deadline);
  if (!keeps_value) joined.element.amended_last = head.dot.number;
  value_ = adds || keeps_value ? old.value : effect.value;
  if (adds) add_in_place(effect.kind, value_, effect.addend);
  joined.element.value = value_;
  return true;
}

[[gnu::noinline]] CollectionJoin::Joined CollectionJoin::join_versions(const ElementView* old,
                                                                       const ElementEffect& effect,
                                                                       const RecordHead& head, Replay replay) {
  Versions versions;
  if (old != nullptr) versions = versions_of(*old, logs_);
  Joined joined;
  joined.changed = capstan::join_element(versions, effect, head, replay);
  joined.exists = !versions.empty();
  // A put that is bound to a removed version leaves an absent element absent.
  if (old == nullptr) joined.changed = joined.exists;
  if (joined.changed && joined.exists) joined.element = view_of(effect.id, versions, logs_, value_);
  return joined;
}

void CollectionJoin::account(ElementKind kind, std::string_view id, const ElementView* old, const Joined& joined) {
  if (old != nullptr) form_.digest -= element_digest(key_hash_, kind, id, *old, logs_);
  if (joined.exists) form_.digest += element_digest(key_hash_, kind, id, joined.element, logs_);
  const int64_t before_ms = old != nullptr ? old->deadline.at_ms : kNeverExpires;
  const int64_t after_ms = joined.exists ? joined.element.deadline.at_ms : kNeverExpires;
  if (before_ms != after_ms) account_deadline(before_ms, after_ms);
}

void CollectionJoin::account_deadline(int64_t before_ms, int64_t after_ms) {
  FieldDeadlines& deadlines = form_.deadlines;
  if (before_ms != kNeverExpires) {
    if (before_ms == deadlines.first_ms || (before_ms == deadlines.last_ms && after_ms < before_ms))
      form_.deadlines_exact = false;
    if (--deadlines.count == 0) deadlines = {};
  }
  deadlines.add(after_ms);
}

uint8_t met_by(ElementKind kind, const ElementView& element, uint64_t count) {
  const std::string_view id = element.place.id;
  uint8_t met = 0;
  if (id.size() > kMaxInlineBytes || element.value.size() > kMaxInlineBytes) met |= kMetLong;
  if (count > kMaxInline) met |= kMetMany;
  if (count > kMaxPacked) met |= kMetVeryMany;
  if (kind == ElementKind::kMember && !parse_integer(id)) met |= kMetText;
  if (is_json_edit(kind, id)) met |= kMetEdits;
  return met;
}

void CollectionJoin::meet(const ElementView& element) {
  // A set is asked whether its members are integers until one is not.
  const ElementKind asked = (form_.met & kMetText) != 0 ? ElementKind::kField : form_.kind;
  form_.met |= met_by(asked, element, form_.count);
  if (!element.general) {
    form_.latest = std::max(form_.latest, element.hlc);
  } else {
    const Versions versions = decoded(element.value);
    if (form_.ordered_by_score() && !needs_no_resolution(versions)) form_.met |= kMetSiblings;
    for (const Version& version : versions) form_.latest = std::max(form_.latest, version.hlc);
  }
}

}  // namespace capstan::lmdb_store
