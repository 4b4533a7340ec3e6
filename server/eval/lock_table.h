// A shard's locks, shared or exclusive, on a key, a database or everything. A lock has one of two homes:
//
// - Held locks live in this table and end with their Lock object. A read that takes several loop iterations holds a
//   shared lock on its keys, and a bulk write holds an exclusive lock on its staging key.
// - Stored locks are exclusive, and live in the keyspace, so they bind every replica and survive a restart. The intent
//   of a committed bulk write is one.
//
// Nothing blocks here: a command that meets a lock runs again later. Belongs to the shard's worker.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "server/eval/key_ref.h"

namespace capstan {

enum class LockMode : uint8_t { kShared, kExclusive };

// What a lock covers. It views the key's name.
struct LockTarget {
  LockTarget(const KeyRef& locked) : database(locked.database), key(locked) {}
  static LockTarget whole_database(Database database) { return LockTarget(database); }
  static LockTarget everything() { return LockTarget(std::nullopt); }

  bool overlaps(const LockTarget& other) const;

  std::optional<Database> database;  // nullopt: all databases
  std::optional<KeyRef> key;         // nullopt: all keys

 private:
  explicit LockTarget(std::optional<Database> in) : database(in) {}
};

class StoredLocks {
 public:
  // `strong` includes the leader's pending records. Throws lmdb_store::DamagedData if a key's lock is unreadable.
  virtual bool overlap(const LockTarget& target, bool strong) = 0;

 protected:
  ~StoredLocks() = default;
};

class LockTable;

// A held lock. It must be destroyed before its table.
class Lock {
 public:
  Lock(const Lock&) = delete;
  ~Lock();

 private:
  friend class LockTable;
  Lock(LockTable& table, const LockTarget& target, LockMode mode);

  LockTable& table_;
  const std::string name_;
  LockTarget target_;  // views name_
  const LockMode mode_;
  bool has_waiting_writer_ = false;
};

class LockTable {
 public:
  LockTable() = default;
  LockTable(const LockTable&) = delete;

  // `stored` outlives all further queries.
  void set_stored_locks(StoredLocks& stored) { stored_ = &stored; }

  // Returns nullptr if the lock conflicts with another one. A shared lock is also refused while a writer waits for an
  // overlapping lock, so that readers cannot starve it. `strong` is passed to StoredLocks.
  std::unique_ptr<Lock> try_lock(const LockTarget& target, LockMode mode, bool strong);

  // --- held locks
  bool any_held() const { return held_ != 0; }
  bool is_held(const LockTarget& target) const;
  // As is_held(), and registers a waiting writer with the locks that it finds.
  bool delays_write(const LockTarget& target);

  // --- exclusive locks, which also keep readers out
  // Whether a held lock may exclude users' keys. Stored locks do not count.
  bool holds_exclusive_user_lock() const { return exclusive_user_locks_ != 0; }
  // Whether an exclusive lock overlaps the target. Weak commands (`strong` is false) see only applied stored locks.
  bool excludes(const LockTarget& target, bool strong) const;

 private:
  friend class Lock;
  using Locks = absl::InlinedVector<Lock*, 1>;

  void insert(Lock& lock);
  void erase(Lock& lock);
  static bool is_exclusive_user_lock(const Lock& lock);
  // Calls `test` for the held locks that overlap the target, until it returns true.
  template <typename Test>
  bool any_overlapping(const LockTarget& target, Test test) const;

  absl::flat_hash_map<uint64_t, Locks> key_locks_;  // by the hash of the name
  Locks database_locks_;                            // on one database or on all
  size_t held_ = 0;
  size_t exclusive_user_locks_ = 0;
  StoredLocks* stored_ = nullptr;
};

}  // namespace capstan
