// Adds changes of keys to a write set. For each changed key that is read again, it caches the key with those changes
// joined in, and updates that copy with every further change. A transaction that alternates reads and writes of one key
// therefore takes linear time.
//
// The copies point into rows and pending keys, so they must be reset before any record is proposed or applied.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <memory>
#include <string_view>
#include <utility>

#include "server/eval/conflict_resolver.h"
#include "server/eval/dependencies.h"
#include "server/eval/row_reader.h"
#include "server/eval/write_set.h"

namespace capstan {

// A key as the write set leaves it. `state` is used if both pointers are null.
struct ChangedKey {
  std::shared_ptr<ChangedCollection> collection;
  std::unique_ptr<ChangedString> long_string;
  KeyState state;
  bool needs_base = false;  // the copy has outlived the row or pending key that it lay over
};

// A key stays cached while its write set is suspended, if it has so many changed elements or amended bytes.
inline constexpr size_t kCachedChanges = 100;
inline constexpr size_t kCachedAmendedBytes = 400;

class ChangedKeys {
 public:
  using Name = std::pair<Database, std::string_view>;
  using Cache = absl::flat_hash_map<Name, ChangedKey>;

  ChangedKeys(lmdb_store::Keyspace& keyspace, WriteSet& writes, RowReader& rows, Dependencies& dependencies,
              const ConflictResolver& conflicts)
      : keyspace_(keyspace), writes_(writes), rows_(rows), dependencies_(dependencies), conflicts_(conflicts) {}

  // These ignore the changes of a command that was refused with CONFLICT. Returns whether the write set had put or
  // amended the element before.
  bool add(const KeyRef& key, const ElementEffect& effect);
  // Adds `count` effects on elements of one kind. `fill` gets each index, and sets the fields that differ between them.
  // Returns for how many add() would have returned false.
  template <typename Fill>
  uint64_t add_many(const KeyRef& key, ElementKind kind, size_t count, Fill fill) {
    uint64_t first_writes = 0;
    ElementEffect effect;
    effect.kind = kind;
    for (size_t i = 0; i < count; ++i) {
      fill(i, effect);
      first_writes += !add(key, effect);
      if (i == 0) writes_.effects.expect_elements(key.database, key.name, count - 1);
    }
    return first_writes;
  }
  void remove(const KeyRef& key);
  void clear(Database database);

  // Returns the key with `effect`, its part of the write set, joined over `pending`, or else over `row`. Both may be
  // nullptr.
  ChangedKey& join(const KeyRef& key, const KeyEffect& effect, const PendingKey* pending, lmdb_store::TableRow* row);

  // The result is valid until reset(), or the first clear() of any database.
  DatabaseHistory& history(Database database);

  // For a write set that is suspended: takes out the keys with many changes, which would be slow to join again. They
  // must not change until restore(), and neither must the write set's dot.
  Cache take_keys_with_many_changes();
  void restore(Cache keys) { cache_ = std::move(keys); }

  // Returns nullptr unless the key is cached as a collection.
  std::shared_ptr<ChangedCollection> cached_collection(const KeyRef& key) const;

  void drop_copies() {
    if (!cache_.empty()) cache_.clear();
  }
  // Drops the cached copies, and the history.
  void reset() {
    drop_copies();
    writes_.history.reset();
  }

 private:
  void note_change(const KeyRef& key) {
    dependencies_.add_key(key);
    if (writes_.history) [[unlikely]]
      add_to_history(key);
  }
  void add_to_history(const KeyRef& key);
  // The write set's context covers everything that it was evaluated on, so no version survives its removals.
  bool removes_all(const KeyEffect& effect) const { return effect.remove || writes_.effects.clears(effect.database); }
  std::shared_ptr<ChangedCollection> join_collection(const KeyRef& key, const KeyEffect& effect,
                                                     const PendingKey* pending, lmdb_store::TableRow* row);
  bool lay_over_base(ChangedCollection& changed, const PendingKey* pending, lmdb_store::TableRow* row, bool is_new);
  bool lay_over_again(ChangedKey& changed, const KeyEffect& effect, const PendingKey* pending,
                      lmdb_store::TableRow* row);
  std::unique_ptr<ChangedString> join_long_string(const KeyEffect& effect, const PendingKey* pending,
                                                  const lmdb_store::TableRow* row);
  void join_state(const KeyEffect& effect, const PendingKey* pending, const lmdb_store::TableRow* row, KeyState& out);
  bool update_state(KeyState& state, const ElementEffect& effect, bool again) const;

  lmdb_store::Keyspace& keyspace_;
  WriteSet& writes_;
  RowReader& rows_;
  Dependencies& dependencies_;
  const ConflictResolver& conflicts_;
  Cache cache_;
};

}  // namespace capstan
