#include "server/eval/evaluation.h"

#include <algorithm>

#include "base/check.h"
#include "quorum/model/element_value.h"
#include "quorum/model/position.h"
#include "quorum/model/version.h"

namespace capstan {

using lmdb_store::TableRow;
using lmdb_store::WantedRow;

void Evaluation::begin(bool strong, int64_t now_ms, const RecordHead& head) {
  effects_.reset();
  if (!changed_.empty()) changed_.clear();
  scan_index_.reset();
  counted_.reset();
  dot_ = head.dot;
  stamp_ = head.hlc;
  context_ = &head.context;
  strong_ = strong;
  conflicts_.begin_record(strong, protocol_version_ >= kQuorumProtocol);
  pending_ = strong && pending_keys_ != nullptr && !pending_keys_->empty() ? pending_keys_ : nullptr;
  saw_pending_ = false;
  unsettled_ = strong && unsettled_keys_ != nullptr && !unsettled_keys_->empty() ? unsettled_keys_ : nullptr;
  saw_unsettled_ = false;
  use_ = true;
  damage_ = Damage::kNone;
  now_ms_ = now_ms;
  forget();
  missing_.clear();
  events_.clear();
  if (!scratch_.empty()) scratch_.clear();
}

// The record's context grows to all that is applied (model, "Settling": "where the command's keys need it"). What it
// has looked at so far has nothing that the smaller one does not cover.
void Evaluation::settle() {
  unsettled_ = nullptr;
  saw_unsettled_ = true;
  Clock& context = effects_.record().context;
  context = keyspace_.meta().applied();
  context.set(dot_.log, dot_.number - 1);
}

void Evaluation::note_damage(Damage damage) {
  damage_ = std::max(damage_, damage);
  conflicts_.reset();
  changed_.clear();
  counted_.reset();
  forget();
}

// --- seeing a key as this record has left it

// A damaged key can be replaced.
lmdb_store::FoundRow Evaluation::find_row(const KeyRef& key) try {
  return keyspace_.rows().find(key.database, key.name, key.hash, at_once_);
} catch (const lmdb_store::DamagedData&) {
  forget();
  const KeyEffect* const effect = effects_.find(key.database, key.name);
  if ((effect == nullptr || !effect->remove) && !effects_.clears(key.database)) throw;
  return {};
}

const Evaluation::Sight& Evaluation::see(const KeyRef& key) {
  if (sight_.name == key.name.data() && sight_.size == key.name.size() && sight_.database == key.database &&
      sight_.name != nullptr) {
    return sight_;
  }
  if (guard_ != nullptr) [[unlikely]]
    guard_->check(key);
  look_for_unsettled(key);
  sight_.resident = true;
  sight_.exists = sight_.whole = sight_.collection = sight_.shown = sight_.lingers = sight_.leftover = false;
  sight_.undecided = sight_.ordered = false;
  sight_.changed = nullptr;
  sight_.long_string = nullptr;
  sight_.kind = ElementKind::kString;
  sight_.expire_at_ms = kNeverExpires;
  const lmdb_store::FoundRow found = find_row(key);
  sight_.row = found.row;
  const PendingKey* const pending = pending_ == nullptr ? nullptr : pending_->find(key.database, key.name);
  if (pending != nullptr) saw_pending_ = true;
  if (found.presence == lmdb_store::Presence::kUnknown && pending == nullptr) {
    missing_.push_back(WantedRow{false, key.database, std::string(key.name)});
    sight_.resident = false;
    forget();
    return sight_;
  }
  if (found.row && use_) keyspace_.rows().use(*found.row);
  const KeyEffect* const effect = effects_.empty() ? nullptr : effects_.find(key.database, key.name);
  if (effect != nullptr) {
    see_changed(key, pending, *effect);
  } else if (!effects_.empty() && effects_.clears(key.database)) {
    static const KeyState kNothing;
    see_state(key, kNothing);
  } else if (pending != nullptr && pending->long_string() != nullptr) {
    see_long_string(key, *pending->long_string());
  } else if (pending != nullptr) {
    pending->collection() != nullptr ? see_collection(key, *pending->collection()) : see_state(key, pending->decoded());
  } else if (found.row) {
    see_row(key);
  }
  ++(sight_.exists ? lookups_.hits : lookups_.misses);
  sight_.name = sight_.resident ? key.name.data() : nullptr;
  sight_.size = key.name.size();
  sight_.database = key.database;
  return sight_;
}

void Evaluation::see_row(const KeyRef& key) {
  const std::string_view payload = sight_.row->payload();
  const bool text = lmdb_store::parse_string_form(payload, sight_.form);
  sight_.collection = !text && lmdb_store::parse_collection_form(payload, sight_.collection_form);
  const bool whole = !text && !sight_.collection;
  if (whole && lmdb_store::string_rows(payload))
    return see_long_string(key, stored_string_.emplace(keyspace_, *sight_.row));
  const lmdb_store::KeyInfo info = text                ? lmdb_store::KeyReader::info(sight_.form, now_ms_)
                                   : sight_.collection ? keyspace_.reader().info(sight_.collection_form, now_ms_)
                                                       : keyspace_.reader().info(payload, now_ms_);
  sight_.exists = info.exists;
  sight_.kind = info.kind;
  sight_.expire_at_ms = info.expire_at_ms;
  if (whole) {
    sight_.whole = true;
    sight_.state = &sight_.decoded;
    sight_.decoded = {};
    if (!read(*sight_.row, sight_.decoded)) return;
    sight_.leftover = !sight_.exists && !sight_.decoded.empty();
  }
  hide_if_expired(key, info.expired);
}

// The key with what this record does to it, over what it was.
void Evaluation::see_changed(const KeyRef& key, const PendingKey* pending, const KeyEffect& effect) {
  const auto [found, fresh] = changed_.try_emplace({key.database, effect.key});
  Changed& changed = found->second;
  if (fresh) changed.collection = changed_collection(key, pending, effect);
  if (fresh && !changed.collection) changed.long_string = changed_string(pending, effect);
  const bool joined = !fresh || changed.collection || changed.long_string || join_state(pending, effect, changed.state);
  if (!joined) return static_cast<void>(changed_.erase(found));
  if (ChangedString::reads_faster_than(changed.state))
    changed.long_string = std::make_unique<ChangedString>(std::exchange(changed.state, {}));
  if (changed.long_string) return see_long_string(key, *changed.long_string);
  changed.collection ? see_collection(key, *changed.collection) : see_state(key, changed.state);
}

// nullptr: the effect is no amendment of a long string.
std::unique_ptr<ChangedString> Evaluation::changed_string(const PendingKey* pending, const KeyEffect& effect) {
  if (effect.remove || effects_.clears(effect.database)) return nullptr;
  std::unique_ptr<ChangedString> changed;
  if (pending != nullptr) {
    if (pending->long_string() != nullptr) changed = std::make_unique<ChangedString>(pending->long_string());
  } else if (lmdb_store::StoredString::can_open(keyspace_.chunks(), sight_.row)) {
    changed = std::make_unique<ChangedString>(keyspace_, *sight_.row);
  }
  return changed && changed->apply(effect, head()) ? std::move(changed) : nullptr;
}

void Evaluation::see_long_string(const KeyRef& key, ChangedString& string) {
  sight_.long_string = &string;
  see_state(key, string.outline());
}

// False: part of it is not in memory.
bool Evaluation::join_state(const PendingKey* pending, const KeyEffect& effect, KeyState& out) {
  // A record's context covers all that it was evaluated on: nothing survives what it removes.
  const bool removed = effects_.clears(effect.database) || effect.remove;
  if (!removed && pending != nullptr) out = pending->state();
  if (!removed && pending == nullptr && sight_.row != nullptr && !read(*sight_.row, out)) return false;
  out.apply(effect, head(), Replay::kNo);
  return true;
}

// nullptr: it is no collection of one kind.
std::unique_ptr<ChangedCollection> Evaluation::changed_collection(const KeyRef& key, const PendingKey* pending,
                                                                  const KeyEffect& effect) {
  auto changed = std::make_unique<ChangedCollection>(keyspace_, key.hash);
  // As in join_state().
  const bool removed = effects_.clears(key.database) || effect.remove;
  if (!removed && pending != nullptr) {
    ChangedCollection* const below = pending->collection();
    if (below == nullptr && pending->exists()) return nullptr;
    if (below != nullptr && below->exists()) {
      changed->begin(below->form());
      changed->lay_over(below->elements(), below->form().count);
    }
  } else if (!removed && sight_.row != nullptr && !sight_.row->absent()) {
    if (!lmdb_store::parse_collection_form(sight_.row->payload(), sight_.collection_form)) return nullptr;
    changed->begin(sight_.collection_form);
    changed->lay_over(sight_.row);
  }
  return changed->apply(effect, head()) ? std::move(changed) : nullptr;
}

void Evaluation::add_effect(const KeyRef& key, const ElementEffect& effect) {
  if (conflicts_.refused()) return;
  touch(key);
  const auto found = changed_.empty() ? changed_.end() : changed_.find({key.database, key.name});
  if (found == changed_.end()) return effects_.element(key.database, key.name, effect);
  const ElementEffect* const earlier = effects_.find(key.database, key.name, effect.kind, effect.id);
  const bool again = earlier != nullptr && earlier->action != ElementEffect::Action::kRemove;
  effects_.element(key.database, key.name, effect);
  const ElementEffect& now = *effects_.find(key.database, key.name, effect.kind, effect.id);
  ChangedCollection* const collection = found->second.collection.get();
  ChangedString* const long_string = found->second.long_string.get();
  const bool kept_up = collection != nullptr    ? collection->change(now, head())
                       : long_string != nullptr ? long_string->change(effect, head(), again)
                                                : change_state(found->second.state, effect, again);
  if (!kept_up) changed_.erase(found);
}

bool Evaluation::prepare_amendment(const KeyRef& key, const ElementEffect& amend) {
  if (effects_.may_amend(key.database, key.name, amend)) [[likely]]
    return true;
  if (!replicated() || protocol_version_ < kRelayProtocol || see(key).long_string != nullptr ||
      !effects_.may_assign(key.database, key.name, amend)) {
    return false;
  }
  for (const Version& version : versions(key, amend.kind, amend.id)) {
    if (version.dot != amend.anchor) continue;
    effects_.assign(key.database, key.name, amend, version.value);
    return true;
  }
  return false;
}

// Does the effect to a string, or to a TTL, in place; again: the record has done something to it before. False: the key
// has to be joined anew, which is cheap for numbers.
bool Evaluation::change_state(KeyState& state, const ElementEffect& effect, bool again) const {
  if (effect.kind != ElementKind::kString && effect.kind != ElementKind::kTtl) return false;
  if (effect.has_over || (again && effect.amends() && effect.action != ElementEffect::Action::kSplice)) return false;
  if (again && effect.action == ElementEffect::Action::kSplice) {
    state.splice_more(effect.anchor, effect.offset, effect.value);
    return true;
  }
  KeyEffect change;
  change.elements.push_back(effect);
  // What the record has put itself gives way, too.
  Clock context = *context_;
  context.set(dot_.log, dot_.number);
  state.apply(change, {dot_, stamp_, context}, Replay::kNo);
  return true;
}

void Evaluation::remove_whole(const KeyRef& key) {
  if (conflicts_.refused()) return;
  touch(key);
  effects_.remove(key.database, key.name);
  if (!changed_.empty()) changed_.erase({key.database, key.name});
}

void Evaluation::see_collection(const KeyRef& key, ChangedCollection& changed) {
  if (!changed.exists()) return;
  sight_.collection = true;
  sight_.changed = &changed;
  sight_.collection_form = changed.form();
  const lmdb_store::KeyInfo info = keyspace_.reader().info(sight_.collection_form, now_ms_);
  sight_.exists = true;
  sight_.kind = info.kind;
  sight_.expire_at_ms = info.expire_at_ms;
  hide_if_expired(key, info.expired);
}

void Evaluation::see_state(const KeyRef& key, const KeyState& state) {
  sight_.whole = true;
  sight_.state = &state;
  sight_.exists = state.exists();
  sight_.leftover = !sight_.exists && !state.empty();
  if (!sight_.exists) return;
  sight_.kind = state.visible_kind();
  sight_.expire_at_ms = state.expire_at_ms();
  hide_if_expired(key, state.expired(now_ms_));
}

// "EVENTUAL and LOCAL hide what has expired"; at STRONG the record removes it.
void Evaluation::hide_if_expired(const KeyRef& key, bool expired) {
  if (!expired) {
    sight_.undecided = sight_.whole ? sight_.exists : sight_.collection && sight_.collection_form.has_ttl;
    // One that had passed before the value was stamped does not count: the key has a new life.
    if (sight_.expire_at_ms < now_ms_) sight_.expire_at_ms = kNeverExpires;
    return;
  }
  sight_.exists = false;
  sight_.lingers = !strong_ || keeps_expired_;
  if (!sight_.lingers) remove_expired(key);
}

void Evaluation::decide_type_and_ttl(const KeyRef& key) {
  sight_.undecided = false;
  if (sight_.collection) {
    // A single version loses too, if it had passed before the key's last write.
    const lmdb_store::ElementView& ttl = sight_.collection_form.ttl;
    if (!ttl.general && time_in(ttl.value) == sight_.expire_at_ms) return;
    return conflicts_.read_ttl(key, lmdb_store::versions_of(ttl, keyspace_.logs()), sight_.expire_at_ms);
  }
  conflicts_.read_type(key, *sight_.state);
  // A string's TTL is decided together with its value: ConflictResolver::read_string().
  const ElementState* const ttl = sight_.state->find(ElementKind::kTtl);
  if (ttl != nullptr && sight_.kind != ElementKind::kString)
    conflicts_.read_ttl(key, ttl->versions, sight_.expire_at_ms);
}

// The key may be one that a walk met, whose name is gone before the record is.
void Evaluation::remove_expired(const KeyRef& key) {
  remove_whole(KeyRef(key.database, effects_.keep(key.name)));
  notify(EventClass::kExpired, "expired", key);
}

bool Evaluation::read(const TableRow& row, KeyState& out) {
  while (!keyspace_.reader().decode(row, out, missing_)) {
    if (!at_once_) return sight_.resident = false;
    keyspace_.rows().read_now(missing_);
  }
  return true;
}

bool Evaluation::read_chunks(const lmdb_store::StringForm& form, uint64_t offset, uint64_t size, std::string& out) {
  while (!keyspace_.chunks().read(form, offset, size, out, missing_)) {
    if (!at_once_) return false;
    out.clear();
    keyspace_.rows().read_now(missing_);
  }
  return true;
}

// --- any key

bool Evaluation::resident(const KeyRef& key) { return see(key).resident; }

std::optional<ElementKind> Evaluation::kind(const KeyRef& key) {
  const Sight& sight = observe(key);
  if (!sight.exists) return std::nullopt;
  return sight.kind;
}

int64_t Evaluation::expire_at_ms(const KeyRef& key) {
  const Sight& sight = observe(key);
  // The TTL of a string tells which of its SETs has won.
  if (sight.exists && sight.whole && sight.kind == ElementKind::kString &&
      sight.state->find(ElementKind::kTtl) != nullptr) {
    conflicts_.read_string(key, *sight.state, sight.expire_at_ms, joined_);
  }
  return sight.exists ? sight.expire_at_ms : kNeverExpires;
}

uint64_t Evaluation::digest(const KeyRef& key) {
  const Sight& sight = see(key);
  if (!sight.exists) return 0;
  if (sight.changed != nullptr) return sight.collection_form.digest;
  return sight.whole ? sight.state->digest(key.hash) : keyspace_.reader().digest(*sight.row, key.hash);
}

uint32_t Evaluation::idle_s(const KeyRef& key) {
  const Sight& sight = see(key);
  return sight.row ? keyspace_.rows().idle_s(*sight.row) : 0;
}

bool Evaluation::remove(const KeyRef& key) try {
  if (!see(key).exists) return false;
  remove_whole(key);
  forget();
  return true;
} catch (const lmdb_store::DamagedData&) {
  remove_whole(key);
  forget();
  return true;
}

void Evaluation::set_expiry(const KeyRef& key, int64_t expire_at_ms) {
  const ElementEffect* const text = effects_.find(key.database, key.name, ElementKind::kString, {});
  const bool written_now =
      text != nullptr && text->action == ElementEffect::Action::kPut && !text->has_over && !text->stamp;
  // A node whose clock is ahead may have written the value. A TTL that ends before that write, or has an older
  // timestamp, would not count.
  Hlc written = written_now ? Hlc() : youngest(see(key));
  constexpr int64_t kLongestDelayMs = 10'000;
  if (expire_at_ms != kNeverExpires && written.ms() - kLongestDelayMs > expire_at_ms && restamp(key)) written = {};
  if (expire_at_ms != kNeverExpires) expire_at_ms = std::max(expire_at_ms, written.ms());
  put_expiry(key, expire_at_ms, written > stamp_ ? std::optional(written) : std::nullopt);
  forget();
}

bool Evaluation::restamp(const KeyRef& key) {
  constexpr uint64_t kMostElements = 100'000;
  if (const Sight& sight = see(key); sight.collection && sight.collection_form.count > kMostElements) return false;
  const auto events = std::exchange(wanted_events_, 0);
  const bool at_once = std::exchange(at_once_, true);
  copy(key, key);
  at_once_ = at_once;
  wanted_events_ = events;
  return true;
}

// Of what the key holds.
Hlc Evaluation::youngest(const Sight& sight) {
  if (!sight.exists) return {};
  if (sight.collection) return sight.collection_form.latest;
  if (!sight.whole) return sight.form.hlc;
  Hlc youngest;
  for (const ElementState& element : sight.state->elements()) {
    if (element.kind == ElementKind::kTtl) continue;
    for (const Version& version : element.versions) youngest = std::max(youngest, version.hlc);
  }
  return youngest;
}

void Evaluation::put_expiry(const KeyRef& key, int64_t expire_at_ms, std::optional<Hlc> stamp) {
  char bytes[8];
  store_le(bytes, static_cast<uint64_t>(expire_at_ms));
  ElementEffect effect;
  effect.kind = ElementKind::kTtl;
  effect.value = effects_.keep({bytes, sizeof bytes});
  effect.stamp = stamp;
  add_effect(key, effect);
}

// "A record that puts into a key that has a TTL puts the TTL again, with the stamp of the version that it repeats."
void Evaluation::repeat_expiry(const KeyRef& key, const Sight& sight) {
  const std::optional<TtlWrite> ttl = ttl_to_repeat(sight);
  if (!ttl) return;
  const ElementEffect* const earlier = effects_.find(key.database, key.name, ElementKind::kTtl, {});
  if (earlier == nullptr || earlier->action != ElementEffect::Action::kPut)
    put_expiry(key, ttl->expire_at_ms, ttl->hlc);
}

// A string repeats "never" too, because the put replaces the SET that stood for it.
std::optional<TtlWrite> Evaluation::ttl_to_repeat(const Sight& sight) const {
  const bool repeats_never = sight.kind == ElementKind::kString && replicated();
  if (!sight.exists || (sight.expire_at_ms == kNeverExpires && !repeats_never)) return std::nullopt;
  const auto written_at = [&](Hlc hlc) { return std::optional(TtlWrite{sight.expire_at_ms, hlc}); };
  if (sight.whole) {
    const std::optional<TtlWrite> ttl = sight.state->ttl();
    return ttl ? written_at(ttl->hlc) : std::nullopt;
  }
  if (!sight.collection) {
    if (sight.form.has(lmdb_store::kShapeTtl)) return written_at(sight.form.ttl_hlc);
    return sight.form.origin() == Origin::kSet ? written_at(sight.form.hlc) : std::nullopt;
  }
  if (!sight.collection_form.ttl.general) return written_at(sight.collection_form.ttl.hlc);
  const Versions versions = lmdb_store::versions_of(sight.collection_form.ttl, keyspace_.logs());
  return written_at(versions[winner(versions)].hlc);
}

// "A record that creates a key where an expired one lingers begins with remove(key)", or where only a TTL is left: it
// belonged to what concurrent writes have removed.
void Evaluation::begin_life(const KeyRef& key, const Sight& sight) {
  if (sight.lingers) remove_expired(key);
  if (sight.leftover) remove_whole(key);
  notify(EventClass::kNewKey, "new", key);
}

// Before a key is replaced that need not have been looked at: to tell whether it is a new one, or has expired.
void Evaluation::notice_replacement(const KeyRef& key) try {
  const Sight& sight = see(key);
  if (!sight.exists) begin_life(key, sight);
} catch (const lmdb_store::DamagedData&) {
  forget();  // a damaged key counts as one that existed
}

Lookup Evaluation::copy(const KeyRef& from, const KeyRef& to) {
  const Sight& sight = observe(from);
  if (!sight.resident) return Lookup::kNotResident;
  const ElementKind kind = sight.kind;
  const int64_t expiry = expire_at_ms(from);
  KeyState state;
  if (sight.long_string != nullptr) {
    state = sight.long_string->state();
  } else if (sight.whole || sight.changed != nullptr) {
    state = sight.whole ? *sight.state : sight.changed->state();
  } else if (!read(*sight.row, state)) {
    return Lookup::kNotResident;
  }
  std::vector<Element> copies;
  for (const ElementState& element : state.elements()) {
    // What a concurrent write of another type has hidden stays behind: nothing would say any more which is the later.
    if (element.kind != kind) continue;
    // The row that it came from may be gone when the record is joined (RENAME).
    copies.push_back(
        {keep(element.id), keep(conflicts_.read_value(from, kind, element.id, element.versions, joined_))});
  }
  // To Redis it is another key, also where it takes one's place.
  if (wanted_events_ != 0) begin_life(to, see(to));
  remove_whole(to);
  if (kind == ElementKind::kPosition) {  // another log may be pushing to that key
    std::sort(copies.begin(), copies.end(), [](const Element& a, const Element& b) { return a.id < b.id; });
    std::string_view position;
    for (Element& element : copies) {
      element.id = position =
          keep(position_of(dot_.log, position.empty() ? first_position() : position_after(position)));
    }
  }
  kind == ElementKind::kString ? put_string(to, copies[0].value, Origin::kSet) : put_collection(to, kind, copies);
  if (expiry != kNeverExpires) put_expiry(to, expiry, std::nullopt);
  forget();
  return Lookup::kFound;
}

void Evaluation::clear(Database database) {
  see_unsettled();
  if (!keyspace_.damage().damaged() && count(database) == 0 && effects_.empty()) return;
  effects_.clear(database);
  scan_index_.reset();
  changed_.clear();
  counted_.reset();
  forget();
}

// --- strings

StringRead Evaluation::string(const KeyRef& key) { return string_range(key, 0, UINT64_MAX); }

Lookup Evaluation::string_size(const KeyRef& key, uint64_t& size) {
  const Sight& sight = observe(key);
  size = 0;
  if (!sight.resident) return Lookup::kNotResident;
  if (!sight.exists) return Lookup::kMissing;
  if (sight.kind != ElementKind::kString) return Lookup::kWrongType;
  size = sight.whole ? conflicts_.read_string(key, *sight.state, sight.expire_at_ms, joined_).size() : sight.form.size;
  if (sight.long_string != nullptr) size = sight.long_string->size();
  return Lookup::kFound;
}

StringRead Evaluation::string_range(const KeyRef& key, uint64_t offset, uint64_t size) {
  const Sight& sight = observe(key);
  if (!sight.resident) return {Lookup::kNotResident, {}};
  if (!sight.exists) return {Lookup::kMissing, {}};
  if (sight.kind != ElementKind::kString) return {Lookup::kWrongType, {}};
  std::string_view all = sight.form.value;
  if (sight.whole) {
    all = conflicts_.read_string(key, *sight.state, sight.expire_at_ms, joined_);
    if (sight.long_string != nullptr) {
      if (!at_once_ && !sight.long_string->resident(offset, size, missing_)) return {Lookup::kNotResident, {}};
      return {Lookup::kFound, scratch() = sight.long_string->read(offset, size)};
    }
  } else if (sight.form.has(lmdb_store::kShapeChunked)) {
    std::string& out = scratch();
    if (!read_chunks(sight.form, offset, size, out)) return {Lookup::kNotResident, {}};
    return {Lookup::kFound, out};
  }
  all = offset < all.size() ? all.substr(offset, size) : std::string_view();
  // What the next look overwrites is copied, and short strings, which lie in the state itself and move with it.
  constexpr size_t kShortBytes = 8192;  // a number's text is shorter, too
  const bool stays =
      !sight.whole || (all.size() > kShortBytes && sight.state != &sight.decoded && is_simple(text(sight)->versions));
  if (!stays) all = scratch().assign(all);
  return {Lookup::kFound, all};
}

void Evaluation::put_string(const KeyRef& key, std::string_view value, Origin written_by) {
  ElementEffect effect;
  effect.value = value;
  effect.additive = written_by == Origin::kCounter;
  effect.origin = origin(written_by);
  add_effect(key, effect);
}

void Evaluation::set_string(const KeyRef& key, std::string_view value, bool keep_ttl) {
  if (wanted_events_ != 0) notice_replacement(key);
  if (!keep_ttl) {
    remove_whole(key);
    put_string(key, value, Origin::kSet);
    return forget();
  }
  // Before the removal, which would take back what this record itself set.
  const std::optional<TtlWrite> ttl = ttl_to_repeat(see(key));
  remove_whole(key);
  put_string(key, value);
  if (ttl) put_expiry(key, ttl->expire_at_ms, ttl->hlc);
  forget();
}

Dot Evaluation::anchor(const Sight& sight, bool for_splice) const {
  Dot anchor;
  if (sight.whole) {
    const Versions& versions = text(sight)->versions;
    if (for_splice && !is_simple(versions)) return {};
    anchor = versions[winner(versions)].dot;
  } else {
    if (for_splice && sight.form.has(lmdb_store::kShapeAdditive)) return {};
    anchor = {keyspace_.logs().at(sight.form.dot.log), sight.form.dot.number};
  }
  // A writer's log has no splices, but what the record itself puts may change.
  return for_splice && !dot_.log.agreed() && anchor != dot_ ? Dot{} : anchor;
}

Lookup Evaluation::splice(const KeyRef& key, uint64_t offset, std::string_view bytes) {
  const Sight& sight = see(key);
  if (!sight.resident) return Lookup::kNotResident;
  ElementEffect effect;
  effect.action = ElementEffect::Action::kSplice;
  effect.offset = offset;
  effect.value = bytes;
  effect.anchor = sight.exists ? anchor(sight, true) : Dot{};
  if (effect.anchor.number != 0 && prepare_amendment(key, effect)) {
    if (sight.long_string && !at_once_ && !sight.long_string->resident(offset, bytes.size(), missing_))
      return Lookup::kNotResident;
    if (!sight.whole && sight.form.has(lmdb_store::kShapeChunked)) {
      // The chunks that change, and the last one if a gap is to be filled, must be there for the join.
      std::string ignored;
      const uint64_t from = std::min(offset, sight.form.size);
      if (!read_chunks(sight.form, from, offset + bytes.size() - from, ignored)) return Lookup::kNotResident;
    }
    add_effect(key, effect);
    forget();
    return Lookup::kFound;
  }
  const StringRead now = string(key);
  if (now.lookup == Lookup::kNotResident) return now.lookup;
  std::string& value = scratch();  // which lasts as long as the record
  value.assign(now.value);
  capstan::splice(value, offset, bytes);
  sight.exists ? repeat_expiry(key, sight) : begin_life(key, sight);
  put_string(key, value);
  forget();
  return Lookup::kFound;
}

Lookup Evaluation::add(const KeyRef& key, const Number& addend, std::string_view sum) {
  const Sight& sight = see(key);
  if (!sight.resident) return Lookup::kNotResident;
  if (!sight.exists) {
    begin_life(key, sight);
    put_string(key, effects_.keep(sum), Origin::kCounter);
    forget();
    return Lookup::kFound;
  }
  ElementEffect effect;
  effect.action = ElementEffect::Action::kAdd;
  effect.addend = addend;
  effect.anchor = anchor(sight, false);
  const bool exact =
      !sight.whole || conflicts_.anchor(key, text(sight)->versions, dot_.log, keyspace_.meta().applied(), effect);
  if (exact && prepare_amendment(key, effect)) {
    add_effect(key, effect);
  } else {
    repeat_expiry(key, sight);
    put_string(key, effects_.keep(sum));
  }
  forget();
  return Lookup::kFound;
}

}  // namespace capstan
