#include "server/eval/lock_table.h"

#include <algorithm>

namespace capstan {

bool LockTarget::overlaps(const LockTarget& other) const {
  if (database && other.database && database != other.database) return false;
  return !key || !other.key || key->name == other.key->name;
}

Lock::Lock(LockTable& table, const LockTarget& target, LockMode mode, LockOwner* owner)
    : table_(table), name_(target.key ? target.key->name : ""), target_(target), mode_(mode), owner_(owner) {
  if (target_.key) target_.key->name = name_;
  table_.insert(*this);
}

Lock::~Lock() { table_.erase(*this); }

bool LockTable::is_excluding(const Lock& lock) {
  return lock.owner_ != nullptr ||
         (lock.mode_ == LockMode::kExclusive && lock.target_.database.value_or(0) < kUserDatabases);
}

void LockTable::insert(Lock& lock) {
  (lock.target_.key ? key_locks_[lock.target_.key->hash] : database_locks_).push_back(&lock);
  ++(lock.owner_ != nullptr ? owned_ : held_);
  excluding_ += is_excluding(lock);
  name_bytes_ += lock.name_.size();
}

void LockTable::erase(Lock& lock) {
  const std::optional<KeyRef>& key = lock.target_.key;
  Locks& locks = key ? key_locks_[key->hash] : database_locks_;
  locks.erase(std::find(locks.begin(), locks.end(), &lock));
  if (key && locks.empty()) key_locks_.erase(key->hash);
  --(lock.owner_ != nullptr ? owned_ : held_);
  excluding_ -= is_excluding(lock);
  name_bytes_ -= lock.name_.size();
  constexpr size_t kKeptSlots = 4096;
  if (key_locks_.empty() && key_locks_.capacity() > kKeptSlots) key_locks_.rehash(0);
}

template <typename Test>
bool LockTable::any_overlapping(const LockTarget& target, Test test) const {
  const auto any_of = [&](const Locks& locks) {
    return std::ranges::any_of(locks, [&](Lock* lock) { return lock->target_.overlaps(target) && test(*lock); });
  };
  if (any_of(database_locks_)) return true;
  if (!target.key) return std::ranges::any_of(key_locks_, [&](const auto& entry) { return any_of(entry.second); });
  const auto found = key_locks_.find(target.key->hash);
  return found != key_locks_.end() && any_of(found->second);
}

std::unique_ptr<Lock> LockTable::try_lock(const LockTarget& target, LockMode mode, bool strong) {
  const auto conflicts = [mode](const Lock& held) {
    return held.owner_ == nullptr &&
           (mode == LockMode::kExclusive || held.mode_ == LockMode::kExclusive || held.has_waiting_writer_);
  };
  if (any_overlapping(target, conflicts) || (stored_ != nullptr && stored_->overlap(target, strong))) return nullptr;
  return std::unique_ptr<Lock>(new Lock(*this, target, mode, nullptr));
}

bool LockTable::is_held(const LockTarget& target) const {
  return any_overlapping(target, [](const Lock& lock) { return lock.owner_ == nullptr; });
}

bool LockTable::delays_write(const LockTarget& target) {
  bool delayed = false;
  any_overlapping(target, [&delayed](Lock& held) {
    if (held.owner_ == nullptr) delayed = held.has_waiting_writer_ = true;
    return false;
  });
  return delayed;
}

bool LockTable::excludes(const LockTarget& target, bool strong) const {
  const auto is_exclusive = [](const Lock& held) {
    return held.owner_ == nullptr && held.mode_ == LockMode::kExclusive;
  };
  return (strong && any_overlapping(target, is_exclusive)) || (stored_ != nullptr && stored_->overlap(target, strong));
}

// ---- owned locks

// Precondition: the lock overlaps the target.
bool LockTable::covers(const Lock& lock, const LockTarget& target, LockMode mode) {
  const bool wide_enough = (target.key || !lock.target_.key) && (target.database || !lock.target_.database);
  return wide_enough && lock.mode_ >= mode;
}

Lock& LockTable::request(const LockTarget& target, LockMode mode, LockOwner& owner) {
  Lock* found = nullptr;
  const auto consider = [&](Lock& lock) {
    if (lock.owner_ == &owner && covers(lock, target, mode) && (found == nullptr || lock.granted_)) found = &lock;
    return false;
  };
  if (target.key) {
    any_overlapping(target, consider);
  } else {
    // No lock on a key covers a database, and there may be many.
    for (Lock* const lock : database_locks_) {
      if (lock->target_.overlaps(target)) consider(*lock);
    }
  }
  if (found != nullptr) return *found;
  Lock& added = *owner.locks_.emplace_back(new Lock(*this, target, mode, &owner));
  added.granted_ = false;
  return added;
}

LockGrant LockTable::acquire(const LockTarget& target, LockMode mode, LockOwner& owner) {
  Lock& wanted = request(target, mode, owner);
  if (wanted.granted_) return LockGrant::kGranted;
  const bool writes = wanted.mode_ == LockMode::kExclusive;
  bool waits = false;
  const bool meets_older = any_overlapping(wanted.target_, [&](Lock& other) {
    if (other.owner_ == &owner) return false;
    if (other.owner_ == nullptr) {
      if (writes && other.mode_ == LockMode::kShared) waits = other.has_waiting_writer_ = true;
      return false;
    }
    if (!writes && other.mode_ == LockMode::kShared && !other.owner_->disturbed_ && !other.has_waiting_writer_)
      return false;
    waits |= other.granted_;
    return other.owner_->age_ <= owner.age_;
  });
  if (meets_older) return LockGrant::kDie;
  wanted.granted_ = !waits;
  return waits ? LockGrant::kWait : LockGrant::kGranted;
}

bool LockTable::owner_excludes(const LockTarget& target, LockMode mode) {
  const bool writes = mode == LockMode::kExclusive;
  return owned_ != 0 && any_overlapping(target, [writes](Lock& lock) {
           if (lock.owner_ == nullptr || !lock.granted_) return false;
           lock.has_waiting_writer_ |= writes;
           return writes || lock.mode_ == LockMode::kExclusive || lock.owner_->disturbed_;
         });
}

void LockTable::disturb(const LockTarget& target) {
  any_overlapping(target, [](const Lock& lock) {
    if (lock.owner_ != nullptr && lock.granted_) lock.owner_->disturbed_ = true;
    return false;
  });
}

}  // namespace capstan
