#include "server/eval/changed_keys.h"

#include <algorithm>

namespace capstan {

using lmdb_store::TableRow;

static bool is_slow_to_join(const KeyEffect& effect) {
  const auto is_much_amended = [](const ElementEffect& element) {
    return element.amended != 0 && element.value.size() >= kCachedAmendedBytes;
  };
  return effect.elements.size() >= kCachedChanges || std::ranges::any_of(effect.elements, is_much_amended);
}

bool ChangedKeys::add(const KeyRef& key, const ElementEffect& effect) {
  if (conflicts_.refused()) return false;
  if (writes_.before_expiry && effect.action == ElementEffect::Action::kPut && !effect.stamp) [[unlikely]] {
    ElementEffect backdated = effect;
    backdated.stamp = writes_.before_expiry;
    return add(key, backdated);
  }
  note_change(key);
  Effects& effects = writes_.effects;
  const auto cached = cache_.empty() ? cache_.end() : cache_.find({key.database, key.name});
  if (cached == cache_.end()) return effects.element(key.database, key.name, effect);
  const bool again = effects.element(key.database, key.name, effect);
  const ElementEffect& net_effect = *effects.find(key.database, key.name, effect.kind, effect.id);
  ChangedKey& changed = cached->second;
  const bool updated = changed.needs_base    ? false
                       : changed.collection  ? changed.collection->change(net_effect, writes_.head())
                       : changed.long_string ? changed.long_string->change(effect, writes_.head(), again)
                                             : update_state(changed.state, effect, again);
  if (!updated) cache_.erase(cached);
  return again;
}

void ChangedKeys::remove(const KeyRef& key) {
  if (conflicts_.refused()) return;
  note_change(key);
  writes_.effects.remove(key.database, key.name);
  if (!cache_.empty()) cache_.erase({key.database, key.name});
}

// Effects::clear() takes time for the keys of all databases. So a repeated clear removes the keys that were written
// since the previous one instead.
void ChangedKeys::clear(Database database) {
  if (!writes_.effects.clears(database)) {
    writes_.effects.clear(database);
    return reset();
  }
  DatabaseHistory& changed = history(database);
  for (size_t i = changed.cleared, end = changed.names.size(); i < end; ++i) remove({database, changed.names[i]});
  changed.cleared = changed.names.size();
}

// Applies an effect on a string or a TTL in place. `again`: the write set had already put or amended the element.
// Returns false if the key has to be joined again instead, which is cheap for numbers.
bool ChangedKeys::update_state(KeyState& state, const ElementEffect& effect, bool again) const {
  if (effect.kind != ElementKind::kString && effect.kind != ElementKind::kTtl) return false;
  if (effect.has_over || (again && effect.amends() && effect.action != ElementEffect::Action::kSplice)) return false;
  if (again && effect.action == ElementEffect::Action::kSplice) {
    state.splice_more(effect.anchor, effect.offset, effect.value);
    return true;
  }
  KeyEffect change;
  change.elements.push_back(effect);
  // The effect also replaces a version that this record has put.
  const RecordHead head = writes_.head();
  Clock context = head.context;
  context.set(head.dot.log, head.dot.number);
  state.apply(change, {head.dot, head.hlc, context}, Replay::kNo);
  return true;
}

ChangedKey& ChangedKeys::join(const KeyRef& key, const KeyEffect& effect, const PendingKey* pending, TableRow* row) {
  const auto [cached, is_new] = cache_.try_emplace({key.database, effect.key});
  ChangedKey& changed = cached->second;
  const bool lost_base = std::exchange(changed.needs_base, false) && !lay_over_again(changed, effect, pending, row);
  if (is_new || lost_base) {
    changed.collection = join_collection(key, effect, pending, row);
    if (!changed.collection) changed.long_string = join_long_string(effect, pending, row);
    if (!changed.collection && !changed.long_string) join_state(effect, pending, row, changed.state);
  }
  if (ChangedString::reads_faster_than(changed.state))
    changed.long_string = std::make_unique<ChangedString>(std::exchange(changed.state, {}));
  return changed;
}

// Returns nullptr unless the result is a collection of one kind.
std::shared_ptr<ChangedCollection> ChangedKeys::join_collection(const KeyRef& key, const KeyEffect& effect,
                                                                const PendingKey* pending, TableRow* row) {
  auto changed = std::make_shared<ChangedCollection>(keyspace_, key.hash);
  if (!removes_all(effect) && !lay_over_base(*changed, pending, row, true)) return nullptr;
  return changed->apply(effect, writes_.head()) ? std::move(changed) : nullptr;
}

// Returns false if the key below the write set is no collection.
bool ChangedKeys::lay_over_base(ChangedCollection& changed, const PendingKey* pending, TableRow* row, bool is_new) {
  if (pending != nullptr) {
    ChangedCollection* const below = pending->collection();
    if (below == nullptr || !below->exists()) return below != nullptr || !pending->exists();
    if (is_new) changed.begin(below->form());
    changed.lay_over(below->elements(), below->form().count);
  } else if (row != nullptr && !row->absent()) {
    lmdb_store::CollectionForm form;
    if (!lmdb_store::parse_collection_form(row->payload(), form)) return false;
    if (is_new) changed.begin(form);
    changed.lay_over(row);
  }
  return true;
}

// Returns false if the key has to be joined again.
bool ChangedKeys::lay_over_again(ChangedKey& changed, const KeyEffect& effect, const PendingKey* pending,
                                 TableRow* row) {
  if (changed.collection) return removes_all(effect) || lay_over_base(*changed.collection, pending, row, false);
  return !changed.long_string || (pending != nullptr ? changed.long_string->lay_over(pending->long_string())
                                                     : changed.long_string->lay_over(keyspace_, row));
}

std::shared_ptr<ChangedCollection> ChangedKeys::cached_collection(const KeyRef& key) const {
  const auto found = cache_.find({key.database, key.name});
  return found != cache_.end() ? found->second.collection : nullptr;
}

ChangedKeys::Cache ChangedKeys::take_keys_with_many_changes() {
  Cache taken;
  for (auto& [key, changed] : cache_) {
    const KeyEffect* const effect = writes_.effects.find(key.first, key.second);
    if (effect == nullptr || !is_slow_to_join(*effect)) continue;
    if (changed.long_string) changed.long_string->lift();
    changed.needs_base = true;
    taken.emplace(key, std::move(changed));
  }
  cache_.clear();
  return taken;
}

// Returns nullptr unless the effect amends a long string.
std::unique_ptr<ChangedString> ChangedKeys::join_long_string(const KeyEffect& effect, const PendingKey* pending,
                                                             const TableRow* row) {
  if (removes_all(effect)) return nullptr;
  std::unique_ptr<ChangedString> changed;
  if (pending != nullptr) {
    if (pending->long_string() != nullptr) changed = std::make_unique<ChangedString>(pending->long_string());
  } else if (lmdb_store::StoredString::can_open(row)) {
    changed = std::make_unique<ChangedString>(keyspace_, *row);
  }
  return changed && changed->apply(effect, writes_.head()) ? std::move(changed) : nullptr;
}

void ChangedKeys::join_state(const KeyEffect& effect, const PendingKey* pending, const TableRow* row, KeyState& out) {
  if (!removes_all(effect)) {
    if (pending != nullptr) {
      out = pending->state();
    } else if (row != nullptr) {
      rows_.decode(*row, out);
    }
  }
  out.apply(effect, writes_.head(), Replay::kNo);
}

void ChangedKeys::add_to_history(const KeyRef& key) {
  writes_.history->databases[key.database].names.emplace_back(key.name);
}

DatabaseHistory& ChangedKeys::history(Database database) {
  if (!writes_.history) writes_.history = std::make_unique<ChangeHistory>();
  auto& [databases, listed_keys] = *writes_.history;
  // This also finds the keys that were added to the effects directly.
  for (const auto& keys = writes_.effects.record().keys; listed_keys < keys.size(); ++listed_keys)
    databases[keys[listed_keys].database].names.emplace_back(keys[listed_keys].key);
  return databases[database];
}

}  // namespace capstan
