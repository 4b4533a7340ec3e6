#include "server/eval/pending.h"

#include <algorithm>

#include "base/database_map.h"
#include "base/hash.h"
#include "lmdb-store/keyspace/prefetcher.h"

namespace capstan {

using lmdb_store::CollectionForm;
using lmdb_store::TableRow;

namespace {

// Such an effect needs nothing of what the key was.
bool replaces_by_string(const KeyEffect& effect) {
  return effect.remove && !effect.elements.empty() && effect.elements[0].kind == ElementKind::kString &&
         effect.elements[0].action == ElementEffect::Action::kPut;
}

[[gnu::noinline]] void prefetch_rows(const Record& record, lmdb_store::Keyspace& keyspace) {
  lmdb_store::Prefetcher prefetcher;
  for (const KeyEffect& effect : record.keys) prefetcher.add(keyspace, effect.key, false);
  prefetcher.run();
}

// EarlierEvaluation::seen plays no part here: the keys of such a record stay locked until it is applied.
RecordHead head_of(const Record& record) { return {record.dot, record.version_timestamp(), record.context}; }

}  // namespace

// The pending state of a damaged key is wrong unless a record replaces the key. Marking it as lost hides that state.
TableRow* PendingKeys::row(Database database, std::string_view key) try {
  keyspace_.applier().finish(database, key);
  return keyspace_.rows().find(database, key, hash64(key), true).row;
} catch (const lmdb_store::DamagedData&) {
  keyspace_.damage().mark_lost(database, key);
  return nullptr;
}

uint64_t PendingKey::digest(uint64_t key_hash, int64_t now_ms) const {
  if (!exists()) return 0;
  if (!collection_) return lmdb_store::KeyReader::info(decoded(), now_ms).expired ? 0 : decoded().digest(key_hash);
  CollectionForm form = collection_->form();
  return keyspace_->reader().info(form, now_ms).expired ? 0 : form.digest;
}

void PendingKey::load(const TableRow* row, Database database, std::string_view key) {
  if (lmdb_store::StoredString::can_open(keyspace_->chunks(), row)) {
    string_ = std::make_unique<ChangedString>(*keyspace_, *row);
  } else {
    keyspace_->reader().state_of(database, key, state_);
  }
}

void PendingKey::join(const KeyEffect& effect, const RecordHead& head) {
  if (string_) {
    if (string_->apply(effect, head)) return;
    state_ = std::exchange(string_, nullptr)->state();
  }
  state_.apply(effect, head, Replay::kNo);
  // A key that is amended all the time stays pending, and every transaction would copy its state.
  if (!LongString::can_hold(state_)) return;
  const bool amends = std::any_of(effect.elements.begin(), effect.elements.end(), std::mem_fn(&ElementEffect::amends));
  const bool chunked = state_.find(ElementKind::kString)->versions[0].value.size() > lmdb_store::kChunkBytes;
  if ((amends && chunked) || ChangedString::reads_faster_than(state_))
    string_ = std::make_unique<ChangedString>(std::exchange(state_, {}));
}

const PendingKey* PendingKeys::find(Database database, std::string_view key) {
  const auto found = keys_.find(NameView{database, key});
  PendingKey* const pending = found != keys_.end() ? &found->second
                              : clears(database)   ? &touch(database, key)
                                                   : nullptr;
  if (pending != nullptr && pending->collection_) pending->collection_->lay_over(row(database, key));
  return pending;
}

PendingKey PendingKeys::begin(Database database, std::string_view key) {
  PendingKey begun(keyspace_);
  TableRow* const applied = row(database, key);
  const bool there = applied != nullptr && !applied->absent();
  CollectionForm form;
  if (there && !parse_collection_form(applied->payload(), form)) {
    begun.load(applied, database, key);
    return begun;
  }
  begun.collection_ = std::make_unique<ChangedCollection>(keyspace_, hash64(key));
  if (there) begun.collection_->begin(form);
  return begun;
}

PendingKey& PendingKeys::touch(Database database, std::string_view key) {
  const auto found = keys_.find(NameView{database, key});
  if (found != keys_.end()) return found->second;
  PendingKey begun = clears(database) ? PendingKey(keyspace_) : begin(database, key);
  if (clears(database)) begun.last_ = cleared_[database]->number;
  return keys_.emplace(Name{database, std::string(key)}, std::move(begun)).first->second;
}

void PendingKeys::clear(Database database, const Record& record) {
  for (auto& [name, pending] : keys_) {
    if (name.database != database) continue;
    pending.collection_.reset();
    pending.string_.reset();
    pending.state_ = {};
    pending.last_ = record.dot.number;
  }
  if (!cleared_[database]) ++clears_;
  cleared_[database] = Clear{record.context, record.dot.number};
}

void PendingKeys::add(const Record& record) {
  for (const Database database : record.clears) clear(database, record);
  if (record.keys.size() > 32) prefetch_rows(record, keyspace_);
  for (const KeyEffect& effect : record.keys) add(record, effect);
}

void PendingKeys::add(const Record& record, const KeyEffect& effect) try {
  if (is_database_map(effect.database, effect.key)) last_swap_ = record.dot.number;
  if (replaces_by_string(effect)) {
    PendingKey fresh(keyspace_);
    fresh.state_.apply(effect, head_of(record), Replay::kNo);
    fresh.last_ = record.dot.number;
    keys_.insert_or_assign(Name{effect.database, std::string(effect.key)}, std::move(fresh));
    return;
  }
  PendingKey& pending = touch(effect.database, effect.key);
  if (pending.collection_) pending.collection_->lay_over(row(effect.database, effect.key));
  join(pending, effect, head_of(record));
  pending.last_ = record.dot.number;
} catch (const lmdb_store::DamagedData&) {
  keyspace_.damage().mark_lost(effect.database, effect.key);
  keys_.erase(Name{effect.database, std::string(effect.key)});
  add(record, effect);  // now on an absent row
}

void PendingKeys::join(PendingKey& pending, const KeyEffect& effect, const RecordHead& head) {
  // The record was evaluated on all that is here, so its context covers it: what was no collection may become one, and
  // what was one need not be read to become something else.
  if (effect.remove) {
    pending.string_.reset();
    pending.state_ = {};
    if (!effect.elements.empty() && !lmdb_store::collection_put_by(effect)) pending.collection_.reset();
  }
  if (!pending.collection_ && pending.decoded().empty()) {
    pending.collection_ = std::make_unique<ChangedCollection>(keyspace_, hash64(effect.key));
  }
  if (pending.collection_) {
    if (pending.collection_->apply(effect, head)) return;
    pending.state_ = pending.collection_->state();
    pending.collection_.reset();
  }
  pending.join(effect, head);
}

void PendingKeys::note_joined(const Record& joined) {
  for (const Database cleared : joined.clears) {
    for (const auto& [name, pending] : keys_) {
      if (name.database == cleared) stale_.insert(name);
    }
  }
  for (const KeyEffect& effect : joined.keys) {
    const NameView name{effect.database, effect.key};
    if (!clears(effect.database) && !keys_.contains(name)) continue;
    if (!stale_.contains(name)) stale_.insert({effect.database, std::string(effect.key)});
  }
}

// A collection stays an overlay, so that it need not be decoded, if the pending records cannot empty it.
void PendingKeys::rejoin_collections(EachPending each_pending) {
  absl::flat_hash_map<Name, uint64_t, Hash, Equal> spare_elements;
  for (const Name& name : stale_) {
    const TableRow* const stored = row(name.database, name.key);
    CollectionForm form;
    if (clears(name.database) || stored == nullptr || stored->absent()) continue;
    if (parse_collection_form(stored->payload(), form)) spare_elements.emplace(name, form.count);
  }
  if (spare_elements.empty()) return;
  const auto each_effect = [&](auto visit) {
    each_pending([&](const Record& record) {
      for (const KeyEffect& effect : record.keys) {
        const auto found = spare_elements.find(NameView{effect.database, effect.key});
        if (found != spare_elements.end()) visit(record, effect, found);
      }
    });
  };
  each_effect([&](const Record&, const KeyEffect& effect, auto spare) {
    if (effect.remove || effect.elements.size() >= spare->second) return spare_elements.erase(spare);
    spare->second -= effect.elements.size();
  });
  for (const auto& spare : spare_elements) {
    keys_.erase(spare.first);
    stale_.erase(spare.first);
  }
  each_effect([this](const Record& record, const KeyEffect& effect, auto) { add(record, effect); });
}

void PendingKeys::rejoin(PendingKey& pending, const KeyEffect& effect, const Record& record) try {
  pending.last_ = record.dot.number;
  pending.join(effect, head_of(record));
} catch (const lmdb_store::DamagedData&) {
  keyspace_.damage().mark_lost(effect.database, effect.key);
  pending = PendingKey(keyspace_);
  rejoin(pending, effect, record);
}

// By the general join, as the keyspace will do it: their contexts do not cover the writers' records.
void PendingKeys::rejoin(EachPending each_pending) {
  rejoin_collections(each_pending);
  if (stale_.empty()) return;
  absl::flat_hash_map<Name, PendingKey, Hash, Equal> anew;
  for (const Name& name : stale_) {
    PendingKey pending(keyspace_);
    try {
      pending.load(row(name.database, name.key), name.database, name.key);
    } catch (const lmdb_store::DamagedData&) {
      keyspace_.damage().mark_lost(name.database, name.key);
    }
    anew.emplace(name, std::move(pending));
  }
  stale_.clear();
  each_pending([&](const Record& record) {
    for (const Database database : record.clears) {
      for (auto& [name, pending] : anew) {
        if (name.database == database) rejoin(pending, {.database = database, .remove = true, .key = name.key}, record);
      }
    }
    for (const KeyEffect& effect : record.keys) {
      const auto found = anew.find(NameView{effect.database, effect.key});
      if (found != anew.end()) rejoin(found->second, effect, record);
    }
  });
  for (auto& [name, pending] : anew) keys_.insert_or_assign(name, std::move(pending));
}

void PendingKeys::clear_applied(Database database, uint64_t number) {
  absl::erase_if(keys_, [&](const auto& key) { return key.first.database == database && key.second.last_ <= number; });
  if (!cleared_[database] || cleared_[database]->number > number) return;
  cleared_[database].reset();
  --clears_;
}

void PendingKeys::applied(const Record& record) {
  if (last_swap_ <= record.dot.number) last_swap_ = 0;
  for (const Database database : record.clears) clear_applied(database, record.dot.number);
  for (const KeyEffect& effect : record.keys) {
    const auto pending = keys_.find(NameView{effect.database, effect.key});
    if (pending == keys_.end()) continue;
    if (pending->second.last_ <= record.dot.number) {
      keys_.erase(pending);
    } else if (pending->second.collection_) {
      pending->second.collection_->applied(effect, record.dot.number);
    } else if (pending->second.string_) {
      pending->second.string_->applied(keyspace_, row(effect.database, effect.key), record.dot.number);
    }
  }
}

void PendingKeys::drop() {
  keys_.clear();
  stale_.clear();
  cleared_ = {};
  last_swap_ = 0;
  clears_ = 0;
}

}  // namespace capstan
