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
bool leaves_string_or_nothing(const KeyEffect& effect) {
  return effect.remove && (effect.elements.empty() || (effect.elements[0].kind == ElementKind::kString &&
                                                       effect.elements[0].action == ElementEffect::Action::kPut));
}

// An estimate of the memory that a pending key needs for the effect.
uint64_t joined_size(const KeyEffect& effect) {
  constexpr uint64_t kElementBytes = 256;
  uint64_t bytes = effect.key.size();
  for (const ElementEffect& element : effect.elements)
    bytes += kElementBytes + element.id.size() + element.value.size();
  return bytes;
}

// A table keeps its size when its entries are erased.
template <typename Table>
void shrink_if_sparse(Table& table) {
  constexpr size_t kKeptSlots = 16 << 10;
  if (table.capacity() > kKeptSlots && table.size() < table.capacity() / 16) [[unlikely]]
    table.rehash(0);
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
  if (lmdb_store::StoredString::can_open(row)) {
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

uint64_t PendingKeys::memory_bytes() const {
  return joined_bytes_ + keys_.capacity() * (sizeof(Keys::value_type) + 1) +
         lazy_keys_.capacity() * (sizeof(NameView) + sizeof(LazyKey) + 1);
}

void PendingKeys::charge(PendingKey& pending, const KeyEffect& effect) {
  const uint64_t first_bytes = pending.collection_ && pending.bytes_ == 0 ? sizeof(ChangedCollection) : 0;
  const uint64_t bytes = first_bytes + joined_size(effect);
  pending.bytes_ += bytes;
  joined_bytes_ += bytes;
}

void PendingKeys::erase(Keys::iterator key) {
  joined_bytes_ -= key->second.bytes_;
  keys_.erase(key);
}

void PendingKeys::erase(const NameView& name) {
  if (const auto found = keys_.find(name); found != keys_.end()) erase(found);
}

const PendingKey* PendingKeys::find(Database database, std::string_view key) {
  if (!lazy_keys_.empty()) [[unlikely]]
    join_if_lazy({database, key});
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
  for (const NameView& name : lazy_names(database)) lazy_keys_.erase(name);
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
  for (const KeyEffect& effect : record.keys) {
    if (!lazy_keys_.empty()) [[unlikely]]
      join_if_lazy({effect.database, effect.key});
    add(record, effect);
  }
  reserve_for_lazy();
}

void PendingKeys::add(const Record& record, const KeyEffect& effect) try {
  if (is_database_map(effect.database, effect.key)) last_swap_ = record.dot.number;
  if (leaves_string_or_nothing(effect)) {
    const auto [entry, is_new] = keys_.try_emplace(Name{effect.database, std::string(effect.key)}, keyspace_);
    PendingKey& fresh = entry->second;
    if (!is_new) joined_bytes_ -= std::exchange(fresh, PendingKey(keyspace_)).bytes_;
    fresh.state_.apply(effect, head_of(record), Replay::kNo);
    fresh.last_ = record.dot.number;
    return charge(fresh, effect);
  }
  PendingKey& pending = touch(effect.database, effect.key);
  if (pending.collection_) pending.collection_->lay_over(row(effect.database, effect.key));
  join(pending, effect, head_of(record));
  pending.last_ = record.dot.number;
  charge(pending, effect);
} catch (const lmdb_store::DamagedData&) {
  keyspace_.damage().mark_lost(effect.database, effect.key);
  erase({effect.database, effect.key});
  add(record, effect);  // now on an absent row
}

// ---- large and shared records
//
// Joining a lazy key later gives the same result, because its row stays the same: no earlier pending record changes it,
// and a writer's record makes the key stale.

void PendingKeys::add_lazily(const Record& record, const SharedBytes& encoded) {
  if (clears_ != 0 || !record.clears.empty()) return add(record);
  LazyRecord& lazy = lazy_records_.emplace_back(LazyRecord{{}, encoded});
  Decoder in(lazy.encoded.view());
  CHECK(decode_record_head_into(record.dot.log, in, lazy.head) && in.varint() == record.keys.size());
  lazy.head.context = record.context;  // the encoding omits retired writers
  lazy_keys_.reserve(lazy_keys_.size() + record.keys.size());
  for (const KeyEffect& effect : record.keys) {
    const EncodedKeyEffect found = EncodedKeyEffect::skip(record.dot.log, in);
    const NameView name{found.database, found.key};
    if (leaves_string_or_nothing(effect)) {
      lazy_keys_.erase(name);
      erase(name);
    } else {
      join_if_lazy(name);
    }
    if (keys_.contains(name) || is_database_map(effect.database, effect.key)) {
      add(record, effect);
    } else {
      lazy_keys_.emplace(name, LazyKey{&lazy, found.bytes});
    }
  }
  reserve_for_lazy();
}

void PendingKeys::extend_lazily(const Record& head, std::string_view effects) {
  LazyRecord& lazy = lazy_records_.emplace_back(LazyRecord{head, SharedBytes(std::string(effects))});
  for (Decoder in(lazy.encoded.view()); in.remaining() > 0;) {
    const EncodedKeyEffect found = EncodedKeyEffect::skip(head.dot.log, in);
    const NameView name{found.database, found.key};
    const bool is_new = clears_ == 0 && !keys_.contains(name);
    if (is_new && lazy_keys_.try_emplace(name, LazyKey{&lazy, found.bytes}).second) continue;
    join_if_lazy(name);
    add(head, EncodedKeyEffect::decode(head.dot.log, found.bytes));
  }
  reserve_for_lazy();
}

// Joining a lazy key must not move the other keys, because a command may be reading one.
void PendingKeys::reserve_for_lazy() {
  if (!lazy_keys_.empty()) [[unlikely]]
    keys_.reserve(keys_.size() + lazy_keys_.size());
}

std::vector<PendingKeys::NameView> PendingKeys::lazy_names(Database database) const {
  std::vector<NameView> names;
  for (const auto& [name, lazy] : lazy_keys_) {
    if (name.first == database) names.push_back(name);
  }
  return names;
}

void PendingKeys::join_if_lazy(const NameView& name) {
  const auto lazy = lazy_keys_.extract(name);
  if (!lazy) return;
  const lmdb_store::BlockingReads changes_pending_state;
  const Record& head = lazy.mapped().record->head;
  add(head, EncodedKeyEffect::decode(head.dot.log, lazy.mapped().effect));
}

// The entry only stands in for the key until rejoin() replaces it.
void PendingKeys::mark_lazy_as_stale(const NameView& name) {
  const auto lazy = lazy_keys_.extract(name);
  if (!lazy) return;
  const auto entry = keys_.try_emplace(Name{name.first, std::string(name.second)}, keyspace_).first;
  entry->second.last_ = lazy.mapped().record->head.dot.number;
  stale_.insert(entry->first);
}

// Precondition: `record` is the first of lazy_records_.
[[gnu::noinline]] void PendingKeys::forget_lazy(const Record& record) {
  for (const KeyEffect& effect : record.keys) {
    const auto lazy = lazy_keys_.find(NameView{effect.database, effect.key});
    if (lazy != lazy_keys_.end() && lazy->second.record == &lazy_records_.front()) lazy_keys_.erase(lazy);
  }
  lazy_records_.pop_front();
  shrink_if_sparse(lazy_keys_);
}

// ---- joins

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
    for (const NameView& name : lazy_names(cleared)) mark_lazy_as_stale(name);
    for (const auto& [name, pending] : keys_) {
      if (name.database == cleared) stale_.insert(name);
    }
  }
  for (const KeyEffect& effect : joined.keys) {
    const NameView name{effect.database, effect.key};
    if (!lazy_keys_.empty()) [[unlikely]]
      mark_lazy_as_stale(name);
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
    erase(view(spare.first));
    stale_.erase(spare.first);
  }
  each_effect([this](const Record& record, const KeyEffect& effect, auto) { add(record, effect); });
}

void PendingKeys::rejoin(PendingKey& pending, const KeyEffect& effect, const Record& record) try {
  pending.last_ = record.dot.number;
  pending.join(effect, head_of(record));
  charge(pending, effect);
} catch (const lmdb_store::DamagedData&) {
  keyspace_.damage().mark_lost(effect.database, effect.key);
  joined_bytes_ -= std::exchange(pending, PendingKey(keyspace_)).bytes_;
  rejoin(pending, effect, record);
}

// By the general join, as the keyspace will do it: their contexts do not cover the writers' records.
void PendingKeys::rejoin(EachPending each_pending) {
  rejoin_collections(each_pending);
  if (stale_.empty()) return reserve_for_lazy();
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
  for (auto& [name, pending] : anew) {
    erase(view(name));
    keys_.emplace(name, std::move(pending));
  }
  reserve_for_lazy();
}

void PendingKeys::clear_applied(Database database, uint64_t number) {
  for (auto next = keys_.begin(); next != keys_.end();) {
    const auto key = next++;
    if (key->first.database == database && key->second.last_ <= number) erase(key);
  }
  if (!cleared_[database] || cleared_[database]->number > number) return;
  cleared_[database].reset();
  --clears_;
}

void PendingKeys::applied(const Record& record) {
  if (last_swap_ <= record.dot.number) last_swap_ = 0;
  if (!lazy_records_.empty() && lazy_records_.front().head.dot == record.dot) [[unlikely]]
    forget_lazy(record);
  for (const Database database : record.clears) clear_applied(database, record.dot.number);
  for (const KeyEffect& effect : record.keys) {
    const auto pending = keys_.find(NameView{effect.database, effect.key});
    if (pending == keys_.end()) continue;
    if (pending->second.last_ <= record.dot.number) {
      erase(pending);
      continue;
    }
    const uint64_t freed_bytes = std::min(joined_size(effect), pending->second.bytes_);
    pending->second.bytes_ -= freed_bytes;
    joined_bytes_ -= freed_bytes;
    if (pending->second.collection_) {
      pending->second.collection_->applied(effect, record.dot.number);
    } else if (pending->second.string_) {
      pending->second.string_->applied(keyspace_, row(effect.database, effect.key), record.dot.number);
    }
  }
  if (lazy_keys_.empty()) shrink_if_sparse(keys_);
}

void PendingKeys::drop() {
  keys_.clear();
  joined_bytes_ = 0;
  lazy_keys_.clear();
  lazy_records_.clear();
  stale_.clear();
  cleared_ = {};
  last_swap_ = 0;
  clears_ = 0;
}

}  // namespace capstan
