// Collections, as commands see them.
#include <algorithm>

#include "base/check.h"
#include "quorum/model/version.h"
#include "server/eval/evaluation.h"

namespace capstan {

using lmdb_store::ElementsReader;
using lmdb_store::ElementView;

// --- reading

ElementsReader& Evaluation::elements(Sight& sight) {
  if (sight.whole) {
    if (!sight.shown) sight.states.show(*sight.state, sight.kind);
    sight.shown = true;
    return sight.states;
  }
  if (sight.changed != nullptr) return sight.changed->elements();
  if (sight.collection_form.large) return keyspace_.collections().pages(sight.collection_form, sight.row->sort_key);
  return sight.small.emplace(sight.collection_form);
}

// As elements(), for a command that depends on their order. Precondition: sight_ shows the key, which exists.
ElementsReader& Evaluation::ordered_elements(const KeyRef& key) {
  ElementsReader& stored = elements(sight_);
  if (sight_.whole ? sight_.kind != ElementKind::kScore : !sight_.collection_form.may_have_contested_scores())
    return stored;
  if (!std::exchange(sight_.ordered, true) || !reordered_) {
    conflicts_.read_order(key, stored, keyspace_.logs(), reordered_.emplace(ElementKind::kScore));
  }
  if (reordered_->plain()) return stored;
  reordered_->lay_over(&stored, collection(key, ElementKind::kScore).size);
  return *reordered_;
}

CollectionRead Evaluation::collection(const KeyRef& key, ElementKind kind) {
  const Sight& sight = observe(key);
  if (!sight.resident) return {Lookup::kNotResident};
  if (!sight.exists) return {Lookup::kMissing};
  if (sight.kind != kind) return {Lookup::kWrongType};
  if (!sight.whole) return {Lookup::kFound, sight.collection_form.count};
  const auto& all = sight.state->elements();
  const auto of_kind = [kind](const ElementState& element) { return element.kind == kind; };
  return {Lookup::kFound, static_cast<uint64_t>(std::count_if(all.begin(), all.end(), of_kind))};
}

std::string_view Evaluation::value(const KeyRef& key, const ElementView& element, ElementKind kind) {
  if (!element.general) return element.value;
  if (kind == ElementKind::kMember) return "";
  const Versions versions = lmdb_store::versions_of(element, keyspace_.logs());
  return scratch().assign(conflicts_.read_value(key, kind, element.place.id, versions, joined_));
}

ElementPeek Evaluation::peek_element(const KeyRef& key, std::string_view id) {
  ElementView found;
  if (!see(key).exists || !elements(sight_).find(id, found)) return {};
  if (found.has_several_versions()) return {true, std::nullopt};
  return {true, value(key, found, sight_.kind)};
}

std::optional<std::string_view> Evaluation::element(const KeyRef& key, std::string_view id) {
  see(key);
  ElementView found;
  if (!sight_.exists || !elements(sight_).find(id, found)) return std::nullopt;
  return value(key, found, sight_.kind);
}

Element Evaluation::element_at(const KeyRef& key, uint64_t rank) {
  std::optional<Element> found;
  walk_elements(key, rank, false, [&](const Element& element) {
    found = element;
    return false;
  });
  CHECK(found, "a collection has fewer elements than it said");
  return *found;
}

void Evaluation::for_each_element(const KeyRef& key, absl::FunctionRef<void(const Element&)> f) {
  walk_elements(key, 0, false, [&](const Element& element) {
    f(element);
    return true;
  });
}

void Evaluation::walk_elements(const KeyRef& key, uint64_t rank, bool backwards,
                               absl::FunctionRef<bool(const Element&)> f) {
  see(key);
  if (!sight_.exists) return;
  const ElementKind kind = sight_.kind;
  ordered_elements(key).walk(rank, backwards, [&](const ElementView& element) {
    return f({element.place.id, value(key, element, kind)});
  });
}

uint64_t Evaluation::rank(const KeyRef& key, const lmdb_store::Place& place) {
  see(key);
  return sight_.exists ? ordered_elements(key).rank(place) : 0;
}

uint64_t Evaluation::scan_elements(const KeyRef& key, uint64_t cursor, uint64_t count,
                                   absl::FunctionRef<void(const Element&)> f) {
  constexpr unsigned kBelowCursor = 64 - lmdb_store::kScanPositionBits;
  const std::optional<ElementKind> kind_now = this->kind(key);
  if (!kind_now) return 0;
  const ElementKind kind = *kind_now;
  // As Redis does; the order of few may be another when they have become many.
  if (collection(key, kind).size <= lmdb_store::kMaxInline) {
    for_each_element(key, f);
    return 0;
  }
  uint64_t shown = 0, last = cursor, next = 0;
  elements(sight_).scan(cursor << kBelowCursor, [&](const ElementView& element) {
    const uint64_t at = element.place.word >> kBelowCursor;
    // A cursor stands before all elements that share it.
    if (shown >= count && at != last) {
      next = at;
      return false;
    }
    last = at;
    ++shown;
    f({element.place.id, value(key, element, kind)});
    return true;
  });
  return next;
}

void Evaluation::for_each_hashed(const KeyRef& key, uint64_t first, uint64_t last,
                                 absl::FunctionRef<void(const Element&)> f) {
  if (!see(key).exists) return;
  const ElementKind kind = sight_.kind;
  elements(sight_).scan(first, [&](const ElementView& element) {
    if (element.place.word > last) return false;
    f({element.place.id, value(key, element, kind)});
    return true;
  });
}

Versions Evaluation::versions(const KeyRef& key, ElementKind kind, std::string_view id) {
  if (!see(key).exists) return {};
  if (sight_.whole) {
    const ElementState* const element = sight_.state->find(kind, id);
    return element != nullptr ? element->versions : Versions();
  }
  ElementView found;
  if (sight_.kind != kind || !elements(sight_).find(id, found)) return {};
  return lmdb_store::versions_of(found, keyspace_.logs());
}

// --- reads that take several turns

Evaluation::Lock::Lock(Evaluation& evaluation, const KeyRef& key)
    : evaluation_(evaluation), database_(key.database), name_(key.name) {
  evaluation_.locks_.push_back(this);
}

Evaluation::Lock::~Lock() { std::erase(evaluation_.locks_, this); }

std::unique_ptr<Evaluation::Lock> Evaluation::lock(const KeyRef& key) {
  for (const Lock* const other : locks_) {
    if (other->holds(key) && other->writer_waits) return nullptr;
  }
  return std::make_unique<Lock>(*this, key);
}

bool Evaluation::is_locked(const KeyRef& key) const {
  return std::any_of(locks_.begin(), locks_.end(), [&key](const Lock* lock) { return lock->holds(key); });
}

bool Evaluation::waits_for_reader(const KeyRef* key) {
  bool waits = false;
  for (Lock* const lock : locks_) {
    if (key == nullptr || lock->holds(*key)) waits = lock->writer_waits = true;
  }
  return waits;
}

// --- writing

uint64_t Evaluation::put_elements(const KeyRef& key, ElementKind kind, std::span<const Element> elements) {
  const Sight& sight = see(key);
  sight.exists ? repeat_expiry(key, sight) : begin_life(key, sight);
  uint64_t put = 0;
  ElementEffect effect;
  effect.kind = kind;
  for (const Element& element : elements) {
    const ElementEffect* const earlier = effects_.find(key.database, key.name, kind, element.id);
    put += earlier == nullptr || earlier->action == ElementEffect::Action::kRemove;
    effect.id = element.id;
    effect.value = element.value;
    add_effect(key, effect);
  }
  forget();
  return put;
}

void Evaluation::set_elements(const KeyRef& key, ElementKind kind, std::span<const Element> elements) {
  if (wanted_events_ != 0) notice_replacement(key);
  remove_whole(key);
  put_collection(key, kind, elements);
}

// Fills a key that the record has just removed. Like a SET, that overrides an earlier concurrent TTL.
void Evaluation::put_collection(const KeyRef& key, ElementKind kind, std::span<const Element> elements) {
  ElementEffect effect;
  effect.kind = kind;
  for (const Element& element : elements) {
    effect.id = element.id;
    effect.value = element.value;
    add_effect(key, effect);
  }
  if (replicated()) put_expiry(key, kNeverExpires, std::nullopt);
  forget();
}

bool Evaluation::remove_elements(const KeyRef& key, ElementKind kind, std::span<const std::string_view> ids) {
  const CollectionRead read = collection(key, kind);
  CHECK(read.lookup == Lookup::kFound && ids.size() <= read.size);
  if (ids.size() == read.size) {
    remove_whole(key);
    forget();
    return true;
  }
  ElementEffect effect;
  effect.action = ElementEffect::Action::kRemove;
  effect.kind = kind;
  for (const std::string_view id : ids) {
    effect.id = id;
    add_effect(key, effect);
  }
  forget();
  return false;
}

void Evaluation::change_elements(const KeyRef& key, ElementKind kind, std::span<const ElementChange> changes) {
  const Sight& sight = see(key);
  sight.exists ? repeat_expiry(key, sight) : begin_life(key, sight);
  ElementEffect effect;
  effect.kind = kind;
  for (const ElementChange& change : changes) {
    effect.action = change.value ? ElementEffect::Action::kPut : ElementEffect::Action::kRemove;
    effect.id = change.id;
    effect.value = change.value.value_or(std::string_view());
    add_effect(key, effect);
  }
  forget();
}

void Evaluation::replace_element(const KeyRef& key, ElementKind kind, std::string_view id, const Element& by) {
  CHECK(id != by.id);
  const ElementChange changes[] = {{by.id, by.value}, {id, std::nullopt}};
  change_elements(key, kind, changes);
}

// Makes the effect an addition to the element's version. False: a sum has to be put instead.
bool Evaluation::anchor_element(const KeyRef& key, const ElementView& found, const Number& addend,
                                ElementEffect& effect) {
  const Sight& sight = sight_;
  effect.action = ElementEffect::Action::kAdd;
  effect.addend = addend;
  if (!sight.whole && !found.general) {
    effect.anchor = {keyspace_.logs().at(found.dot.log), found.dot.number};
    return true;
  }
  const Versions versions = sight.whole ? sight.state->find(effect.kind, effect.id)->versions
                                        : lmdb_store::versions_of(found, keyspace_.logs());
  return conflicts_.anchor(key, versions, dot_.log, keyspace_.meta().applied(), effect);
}

void Evaluation::add_to_element(const KeyRef& key, ElementKind kind, std::string_view id, const Number& addend,
                                std::string_view sum) {
  const Sight& sight = see(key);
  ElementView found;
  const bool there = sight.exists && elements(sight_).find(id, found);
  ElementEffect amend;
  amend.kind = kind;
  amend.id = id;
  if (there && anchor_element(key, found, addend, amend) && prepare_amendment(key, amend)) {
    add_effect(key, amend);
    return forget();
  }
  sight.exists ? repeat_expiry(key, sight) : begin_life(key, sight);
  ElementEffect put;
  put.kind = kind;
  put.id = id;
  put.value = effects_.keep(sum);
  put.additive = !there;
  if (!there) put.origin = origin(Origin::kCounter);
  add_effect(key, put);
  forget();
}

uint8_t Evaluation::met(const KeyRef& key) {
  const Sight& sight = see(key);
  if (!sight.whole) return sight.collection_form.met;
  // What is gone again is not known here.
  uint8_t met = 0;
  uint64_t count = 0;
  elements(sight_).visit([&](const ElementView& element) { met |= lmdb_store::met_by(sight.kind, element, ++count); });
  return met;
}

uint64_t Evaluation::draw(uint64_t below) { return mix64(stamp_.value, ++draws_) % below; }

}  // namespace capstan
