// What a leader's pending records make of the keys that they touch. A record is pending from its proposal until it is
// applied; meanwhile STRONG commands are evaluated on it (model, "Levels"), and nobody else sees it. When leadership is
// lost all of it is taken back by forgetting it: the keyspace never had it.
//
// Holds short strings that were touched, and what was changed of other keys, so it is as large as what is under way.
// The keys of a large or shared record stay in its encoding until they are asked for. Most are applied before that.
// Belongs to the shard's worker.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>
#include <absl/functional/function_ref.h>

#include <array>
#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/shared_bytes.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/model/key_state.h"
#include "quorum/model/record.h"
#include "server/eval/changed_collection.h"
#include "server/eval/changed_string.h"

namespace capstan {

// A key as the pending records leave it, perhaps without elements.
class PendingKey {
 public:
  explicit PendingKey(lmdb_store::Keyspace& keyspace) : keyspace_(&keyspace) {}

  // nullptr: it is no collection of one kind, but state().
  ChangedCollection* collection() const { return collection_.get(); }
  // nullptr: it is no long string.
  ChangedString* long_string() const { return string_.get(); }
  bool exists() const { return collection_ ? collection_->exists() : decoded().exists(); }
  // Decodes a collection or a long string.
  KeyState state() const { return collection_ ? collection_->state() : string_ ? string_->state() : state_; }
  // What state() gives, not copied; of a long string only the outline. Precondition: it is no collection().
  const KeyState& decoded() const { return string_ ? string_->outline() : state_; }
  // 0 for a key that does not exist, or has expired by then.
  uint64_t digest(uint64_t key_hash, int64_t now_ms) const;

 private:
  friend class PendingKeys;

  // Starts from the applied key, in any form but collection().
  void load(const lmdb_store::TableRow* row, Database database, std::string_view key);
  // Precondition: it is no collection().
  void join(const KeyEffect& effect, const RecordHead& head);

  lmdb_store::Keyspace* keyspace_;
  std::unique_ptr<ChangedCollection> collection_;
  std::unique_ptr<ChangedString> string_;
  KeyState state_;
  uint64_t last_ = 0;   // the number of the last record that touched it
  uint64_t bytes_ = 0;  // its part of PendingKeys::joined_bytes_
};

class PendingKeys {
 public:
  // keyspace: what is applied; outlives it.
  explicit PendingKeys(lmdb_store::Keyspace& keyspace) : keyspace_(keyspace) {}

  bool empty() const { return keys_.empty() && clears_ == 0 && lazy_records_.empty(); }
  size_t size() const { return keys_.size() + lazy_keys_.size(); }
  // An estimate, without the encoded records, which SharedBytes::total_bytes() counts.
  uint64_t memory_bytes() const;
  // nullptr: none of them touches it. Valid until the next call of this object or change of the keyspace. Rows that are
  // not in memory are read here where it needs them.
  const PendingKey* find(Database database, std::string_view key);
  // A pending record clears it: keys that find() was not asked for yet are those that it leaves, none.
  bool clears(Database database) const { return clears_ != 0 && cleared_[database].has_value(); }
  bool swaps_databases() const { return last_swap_ != 0; }
  // f(name, key) for the keys of the database that pending records touch, but for those that a clear alone does.
  template <typename F>
  void for_each(Database database, F f) {
    for (const NameView& name : lazy_names(database)) join_if_lazy(name);
    for (const auto& [name, pending] : keys_) {
      if (name.database == database) f(std::string_view(name.key), pending);
    }
  }

  // Joins a record that was just proposed; those before it are applied or pending. Rows that are not in memory are read
  // here.
  void add(const Record& record);
  // The same for a large record, which `encoded` begins with. Each key is joined only when it is needed.
  void add_lazily(const Record& record, const SharedBytes& encoded);
  // The same for a shared record: `effects` are its keys, as encode_key_effects() has written them.
  void extend_lazily(const Record& head, std::string_view effects);
  // The keyspace has joined a writer's record, which none of them has seen: what they make of its keys has to be joined
  // anew, by rejoin(), before anything else happens here.
  void note_joined(const Record& joined);
  bool stale() const { return !stale_.empty(); }
  // Once for many of them. each_pending calls f for every pending record, in their order.
  using EachPending = absl::FunctionRef<void(absl::FunctionRef<void(const Record&)> f)>;
  void rejoin(EachPending each_pending);
  // The keyspace has applied it: what no later record touches is forgotten. Records come in their order.
  void applied(const Record& record);
  // Leadership is lost.
  void drop();

 private:
  struct Name {
    Database database;
    std::string key;
  };
  using NameView = std::pair<Database, std::string_view>;
  static NameView view(const Name& name) { return {name.database, name.key}; }
  static NameView view(const NameView& name) { return name; }
  struct Hash {
    using is_transparent = void;
    template <typename T>
    size_t operator()(const T& name) const {
      return absl::HashOf(view(name));
    }
  };
  struct Equal {
    using is_transparent = void;
    template <typename A, typename B>
    bool operator()(const A& a, const B& b) const {
      return view(a) == view(b);
    }
  };
  struct Clear {
    Clock context;
    uint64_t number = 0;
  };

  struct LazyRecord {
    Record head;
    SharedBytes encoded;
  };
  // The only pending effect on a key, or one that replaces all earlier ones. The key is not in keys_.
  struct LazyKey {
    const LazyRecord* record;
    std::string_view effect;  // encoded
  };
  using Keys = absl::flat_hash_map<Name, PendingKey, Hash, Equal>;

  std::vector<NameView> lazy_names(Database database) const;
  void reserve_for_lazy();
  void join_if_lazy(const NameView& name);
  void mark_lazy_as_stale(const NameView& name);
  void forget_lazy(const Record& record);
  void charge(PendingKey& pending, const KeyEffect& effect);
  void erase(Keys::iterator key);
  void erase(const NameView& name);
  lmdb_store::TableRow* row(Database database, std::string_view key);
  // The key's entry, begun with what is applied (and cleared).
  PendingKey& touch(Database database, std::string_view key);
  PendingKey begin(Database database, std::string_view key);
  void add(const Record& record, const KeyEffect& effect);
  void rejoin_collections(EachPending each_pending);
  void rejoin(PendingKey& pending, const KeyEffect& effect, const Record& record);
  void join(PendingKey& pending, const KeyEffect& effect, const RecordHead& head);
  void clear(Database database, const Record& record);
  void clear_applied(Database database, uint64_t number);

  lmdb_store::Keyspace& keyspace_;
  // The latest clear of each database.
  std::array<std::optional<Clear>, kDatabases> cleared_;
  size_t clears_ = 0;       // that there are
  uint64_t last_swap_ = 0;  // the number of the last pending record that changes the DatabaseMap
  Keys keys_;
  uint64_t joined_bytes_ = 0;                         // an estimate of what keys_ holds outside its table
  std::list<LazyRecord> lazy_records_;                // oldest first
  absl::flat_hash_map<NameView, LazyKey> lazy_keys_;  // they view those records
  absl::flat_hash_set<Name, Hash, Equal> stale_;      // to be joined anew
};

}  // namespace capstan
