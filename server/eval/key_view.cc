#include "server/eval/key_view.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "quorum/model/element_value.h"
#include "quorum/model/outlived.h"

namespace capstan {

using lmdb_store::ElementsReader;

// A damaged key that the write set has removed reads as missing, so that it can be replaced.
[[gnu::always_inline]] inline lmdb_store::FoundRow KeyView::find_row(const KeyRef& key, bool must_read) try {
  return rows_.find(key, must_read);
} catch (const lmdb_store::DamagedData&) {
  invalidate();
  const KeyEffect* const effect = writes_.effects.find(key.database, key.name);
  if ((effect == nullptr || !effect->remove) && !writes_.effects.clears(key.database)) throw;
  return {};
}

bool KeyView::load_anew(const KeyRef& key, bool must_read) {
  if (guard_ != nullptr) [[unlikely]]
    guard_->check(key);
  dependencies_.add_key(key);
  unresolved_ = has_state_elements_ = has_reordered_ = false;
  key_.exists = key_.hidden = key_.has_only_ttl = key_.fields_expired = key_.is_decoded = key_.is_collection = false;
  key_.kind = ElementKind::kString;
  key_.expire_at_ms = key_.first_deadline_ms = kNeverExpires;
  key_.changed = nullptr;
  key_.long_string = nullptr;
  const uint64_t store_reads = keyspace_.rows().store_reads();
  lmdb_store::FoundRow found = find_row(key, false);
  const PendingKey* const pending = dependencies_.read_pending(key);
  // A pending state replaces the row.
  if (found.presence == lmdb_store::Presence::kUnknown && pending == nullptr) [[unlikely]] {
    invalidate();
    if (!must_read) {
      rows_.request(key);
      return false;
    }
    found = find_row(key, true);
  }
  if (keyspace_.rows().store_reads() != store_reads && found.row) [[unlikely]]
    writes_.memory.charge_allocated(found.row->allocated_bytes());
  key_.row = found.row;
  if (found.row && lookups_.counts_as_use()) keyspace_.rows().use(*found.row);
  const Effects& effects = writes_.effects;
  if (ChangedCollection* const guest = guests_ != nullptr ? find_guest(key) : nullptr) [[unlikely]] {
    load_collection(key, *guest);
  } else if (const KeyEffect* const effect = effects.empty() ? nullptr : effects.find(key.database, key.name)) {
    load_changed(key, *effect, pending);
  } else if (!effects.empty() && effects.clears(key.database)) {
    static const KeyState kCleared;
    load_state(key, kCleared);
  } else if (pending != nullptr) {
    load_pending(key, *pending);
  } else if (found.row) {
    load_row(key);
  }
  lookups_.count(key_.exists);
  name_ = key.name.data();
  name_size_ = key.name.size();
  database_ = key.database;
  return true;
}

[[gnu::noinline]] ChangedCollection* KeyView::find_guest(const KeyRef& key) const {
  const auto guest = guests_->find(key.name);
  if (guest == guests_->end() || key.database >= kUserDatabases) return nullptr;
  const KeyEffect* const effect = writes_.effects.find(key.database, key.name);
  return effect != nullptr && effect->remove ? nullptr : guest->second;
}

inline void KeyView::set_info(const lmdb_store::KeyInfo& info) {
  key_.exists = info.exists;
  key_.kind = info.kind;
  key_.expire_at_ms = info.expire_at_ms;
  key_.first_deadline_ms = info.first_deadline_ms;
  key_.fields_expired = info.fields_expired;
}

[[gnu::always_inline]] inline void KeyView::load_row(const KeyRef& key) {
  const std::string_view payload = key_.row->payload();
  const bool is_string = lmdb_store::parse_string_form(payload, key_.string_form);
  key_.is_collection = !is_string && lmdb_store::parse_collection_form(payload, key_.collection_form);
  const bool must_decode = !is_string && !key_.is_collection;
  if (must_decode && lmdb_store::string_rows(payload))
    return load_long_string(key, key_.row_string.emplace(keyspace_, *key_.row));
  const lmdb_store::KeyInfo info = is_string            ? lmdb_store::KeyReader::info(key_.string_form, writes_.now_ms)
                                   : key_.is_collection ? keyspace_.reader().info(key_.collection_form, writes_.now_ms)
                                                        : keyspace_.reader().info(payload, writes_.now_ms);
  set_info(info);
  if (must_decode) {
    key_.is_decoded = true;
    key_.state = &key_.row_state;
    key_.row_state = {};
    decode_row(key_.row_state);
    key_.has_only_ttl = !key_.exists && !key_.row_state.empty();
  }
  hide_if_expired(key, info.expired);
}

void KeyView::load_pending(const KeyRef& key, const PendingKey& pending) {
  if (pending.long_string() != nullptr) return load_long_string(key, *pending.long_string());
  if (pending.collection() != nullptr) return load_collection(key, *pending.collection());
  load_state(key, pending.decoded());
}

void KeyView::load_changed(const KeyRef& key, const KeyEffect& effect, const PendingKey* pending) {
  ChangedKey& changed = changes_.join(key, effect, pending, key_.row);
  if (changed.long_string) return load_long_string(key, *changed.long_string);
  if (changed.collection) return load_collection(key, *changed.collection);
  load_state(key, changed.state);
}

void KeyView::load_collection(const KeyRef& key, ChangedCollection& changed) {
  if (!changed.exists()) return;
  key_.is_collection = true;
  key_.changed = &changed;
  key_.collection_form = changed.form();
  lmdb_store::CollectionForm& form = key_.collection_form;
  lmdb_store::KeyInfo info = keyspace_.reader().info(form, writes_.now_ms);
  // The form's last deadline may belong to a field that has changed since.
  if (!info.expired && form.deadlines.count == form.count && has_passed(form.deadlines.first_ms, writes_.now_ms))
    info.expired = info.fields_expired = changed.elements().count_expired(writes_.now_ms) == form.count;
  set_info(info);
  hide_if_expired(key, info.expired);
}

void KeyView::load_long_string(const KeyRef& key, ChangedString& string) {
  key_.long_string = &string;
  load_state(key, string.outline());
}

void KeyView::load_state(const KeyRef& key, const KeyState& state) {
  key_.is_decoded = true;
  key_.state = &state;
  const lmdb_store::KeyInfo info = lmdb_store::KeyReader::info(state, writes_.now_ms);
  set_info(info);
  key_.has_only_ttl = !key_.exists && !state.empty();
  if (key_.exists) hide_if_expired(key, info.expired);
}

void KeyView::hide_if_expired(const KeyRef& key, bool expired) {
  if (!expired) {
    unresolved_ = key_.is_decoded ? key_.exists : key_.is_collection && key_.collection_form.has_ttl;
    // A TTL that had passed before the key's last write does not count.
    if (key_.expire_at_ms < writes_.now_ms) key_.expire_at_ms = kNeverExpires;
    writes_.saw_deadline(key_.expire_at_ms);
    writes_.saw_deadline(key_.first_deadline_ms);
    if (key_.is_decoded) hide_outlived(key);
    return;
  }
  if (writes_.before_expiry) {
    if (key_.is_decoded) hide_outlived(key);
    return;
  }
  key_.exists = false;
  key_.hidden = !removes_expired();
  if (!key_.hidden) remove_expired(key);
}

void KeyView::hide_outlived(const KeyRef& key) {
  outlived_.clear();
  if (key_.long_string == nullptr) outlived_ = outlived_strings(*key_.state);
  if (outlived_.empty()) return;
  KeyState& live = key_.state == &key_.row_state ? key_.row_state : live_state_;
  live = without_strings(*key_.state, outlived_);
  key_.state = &live;
  if (removes_expired()) conflicts_.read_outlived(key, outlived_);
}

void KeyView::remove_outlived(const KeyRef& key) {
  if (!key_.is_decoded || !key_.exists || outlived_.empty()) return;
  changes_.add(KeyRef(key.database, writes_.effects.keep(key.name)), removal_of_strings(std::exchange(outlived_, {})));
}

// The name is copied because it may belong to a scan, which ends before the record does.
void KeyView::remove_expired(const KeyRef& key) {
  if (key_.fields_expired) {
    writes_.expired.fields += element_count();
  } else if (key.database != kSessionDatabase) {
    ++writes_.expired.keys;
  }
  changes_.remove(KeyRef(key.database, writes_.effects.keep(key.name)));
  if (!key_.fields_expired) return notifier_.notify(EventClass::kExpired, "expired", key);
  notifier_.notify(EventClass::kHash, "hexpired", key);
  notifier_.notify(EventClass::kGeneric, "del", key);
}

void KeyView::resolve_type_and_ttl(const KeyRef& key) {
  unresolved_ = false;
  if (key_.is_collection) {
    // Even a single version of the TTL loses if it had passed before the key's last write.
    const lmdb_store::ElementView& ttl = key_.collection_form.ttl;
    if (!ttl.general && time_in(ttl.value) == key_.expire_at_ms) return;
    return conflicts_.read_ttl(key, lmdb_store::versions_of(ttl, keyspace_.logs()), key_.expire_at_ms);
  }
  conflicts_.read_type(key, *key_.state);
  // ConflictResolver::read_string() resolves a string's TTL together with its value.
  const ElementState* const ttl = key_.state->find(ElementKind::kTtl);
  if (ttl != nullptr && key_.kind != ElementKind::kString) conflicts_.read_ttl(key, ttl->versions, key_.expire_at_ms);
}

uint64_t KeyView::element_count() const {
  return key_.is_decoded ? key_.state->count(key_.kind) : key_.collection_form.count;
}

ElementsReader& KeyView::elements() {
  if (key_.is_decoded) {
    if (!std::exchange(has_state_elements_, true)) state_elements_.show(*key_.state, key_.kind);
    return state_elements_;
  }
  if (key_.changed != nullptr) return key_.changed->elements();
  if (key_.collection_form.large) return keyspace_.collections().pages(key_.collection_form, key_.row->sort_key);
  return inline_elements_.emplace(key_.collection_form);
}

ElementsReader& KeyView::ordered_elements(const KeyRef& key) {
  ElementsReader& stored = elements();
  if (key_.is_decoded ? key_.kind != ElementKind::kScore : !key_.collection_form.may_have_contested_scores())
    return stored;
  if (conflicts_.ignores_values()) return stored;
  if (!std::exchange(has_reordered_, true) || !reordered_)
    conflicts_.read_order(key, stored, keyspace_.logs(), reordered_.emplace(ElementKind::kScore));
  if (reordered_->plain()) return stored;
  load_resolved(key);
  reordered_->lay_over(&stored, element_count());
  return *reordered_;
}

Versions KeyView::versions(const KeyRef& key, ElementKind kind, std::string_view id) {
  if (!load(key).exists) return {};
  if (key_.is_decoded) {
    const ElementState* const element = key_.state->find(kind, id);
    return element != nullptr ? element->versions : Versions();
  }
  if (key_.kind != kind) return {};
  CHECK(key_.is_collection, "a string in compact form has no element reader");
  lmdb_store::ElementView found;
  if (!elements().find(id, found)) return {};
  return lmdb_store::versions_of(found, keyspace_.logs());
}

}  // namespace capstan
