// A shard's locks, shared or exclusive, on a key, a database or everything. There are three kinds:
//
// - Held locks belong to one command, and end with their Lock object. A read that takes several loop iterations holds a
//   shared lock on its keys, and a bulk write holds an exclusive lock on its staging key.
// - Owned locks belong to a transaction's branch (LockOwner), and bind only the commands of the Raft log.
// - Stored locks are exclusive, and live in the keyspace, so they bind every replica and survive a restart. The intent
//   of a committed bulk write is one.
//
// Nothing blocks here: a command that meets a lock runs again later. Belongs to the shard's worker.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/inlined_vector.h>

#include <compare>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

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

class LockOwner;
class LockTable;

// It must be destroyed before its table.
class Lock {
 public:
  Lock(const Lock&) = delete;
  ~Lock();

  const LockTarget& target() const { return target_; }

 private:
  friend class LockTable;
  Lock(LockTable& table, const LockTarget& target, LockMode mode, LockOwner* owner);

  LockTable& table_;
  const std::string name_;
  LockTarget target_;  // views name_
  const LockMode mode_;
  LockOwner* const owner_;  // nullptr for a held lock
  bool granted_ = true;     // false: its owner waits for it
  bool has_waiting_writer_ = false;
};

// Decides conflicts between transactions. The smaller age is the older, and a retry keeps its age.
struct LockAge {
  int64_t since_us = 0;
  uint64_t tie_breaker = 0;
  auto operator<=>(const LockAge&) const = default;
};

// The locks of a transaction's branch, or the reservations of a waiting command. They end with it.
class LockOwner {
 public:
  explicit LockOwner(LockAge age) : age_(age) {}
  LockOwner(const LockOwner&) = delete;

  const std::vector<std::unique_ptr<Lock>>& locks() const { return locks_; }
  // A weak write has changed a locked key. The owner has not seen that write, so no other STRONG command may see it
  // first: its shared locks now count as exclusive.
  bool disturbed() const { return disturbed_; }
  void set_disturbed(bool disturbed) { disturbed_ = disturbed; }

 private:
  friend class LockTable;

  const LockAge age_;
  std::vector<std::unique_ptr<Lock>> locks_;
  bool disturbed_ = false;
};

enum class LockGrant : uint8_t { kGranted, kWait, kDie };

class LockTable {
 public:
  LockTable() = default;
  LockTable(const LockTable&) = delete;

  // `stored` outlives all further queries.
  void set_stored_locks(StoredLocks& stored) { stored_ = &stored; }

  // Returns nullptr if the lock conflicts with another one. A shared lock is also refused while a writer waits for an
  // overlapping lock, so that readers cannot starve it. `strong` is passed to StoredLocks.
  std::unique_ptr<Lock> try_lock(const LockTarget& target, LockMode mode, bool strong);

  uint64_t memory_bytes() const {
    return (held_ + owned_) * (sizeof(Lock) + sizeof(Lock*)) + name_bytes_ +
           key_locks_.capacity() * sizeof(decltype(key_locks_)::value_type);
  }

  // --- held locks
  // A shared lock that is granted whatever others hold. Later writes wait for it.
  std::unique_ptr<Lock> hold_back_writes(const KeyRef& key) {
    return std::unique_ptr<Lock>(new Lock(*this, key, LockMode::kShared, nullptr));
  }
  bool any_held() const { return held_ != 0; }
  bool is_held(const LockTarget& target) const;
  // As is_held(), and registers a waiting writer with the locks that it finds.
  bool delays_write(const LockTarget& target);

  // --- owned locks
  // Wait-die: an owner waits for younger ones and for long reads, and has to give up if it meets an older one. After
  // kWait its request stays in the table, and keeps younger owners out.
  LockGrant acquire(const LockTarget& target, LockMode mode, LockOwner& owner);
  // Keeps younger owners out, without ever being granted.
  void reserve(const LockTarget& target, LockMode mode, LockOwner& owner) { request(target, mode, owner); }
  // Grants an exclusive lock whatever others hold: prepared branches may have shared the target.
  void restore(const LockTarget& target, LockOwner& owner) {
    request(target, LockMode::kExclusive, owner).granted_ = true;
  }
  bool any_owned() const { return owned_ != 0; }
  // Whether a command that needs the target in this mode has to wait for an owner.
  bool owner_excludes(const LockTarget& target, LockMode mode);
  // Call it when a weak write to the target is applied.
  void disturb(const LockTarget& target);

  // --- locks that also keep readers out
  // Whether a held or owned lock may exclude users' keys. Stored locks do not count.
  bool may_exclude_user_keys() const { return excluding_ != 0; }
  // Whether an exclusive held or stored lock overlaps the target. Weak commands (`strong` is false) see only applied
  // stored locks.
  bool excludes(const LockTarget& target, bool strong) const;

 private:
  friend class Lock;
  using Locks = absl::InlinedVector<Lock*, 1>;

  void insert(Lock& lock);
  void erase(Lock& lock);
  // Returns the owner's lock, which it adds as not granted if there is none.
  Lock& request(const LockTarget& target, LockMode mode, LockOwner& owner);
  static bool is_excluding(const Lock& lock);
  static bool covers(const Lock& lock, const LockTarget& target, LockMode mode);
  // Calls `test` for the held and owned locks that overlap the target, until it returns true.
  template <typename Test>
  bool any_overlapping(const LockTarget& target, Test test) const;

  absl::flat_hash_map<uint64_t, Locks> key_locks_;  // by the hash of the name
  Locks database_locks_;                            // on one database or on all
  size_t held_ = 0;
  size_t owned_ = 0;
  size_t excluding_ = 0;
  size_t name_bytes_ = 0;
  StoredLocks* stored_ = nullptr;
};

}  // namespace capstan
