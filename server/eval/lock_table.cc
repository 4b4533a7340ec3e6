#include "server/eval/lock_table.h"

#include <algorithm>

namespace capstan {

bool LockTarget::overlaps(const LockTarget& other) const {
  if (database && other.database && database != other.database) return false;
  return !key || !other.key || key->name == other.key->name;
}

Lock::Lock(LockTable& table, const LockTarget& target, LockMode mode)
    : table_(table), name_(target.key ? target.key->name : ""), target_(target), mode_(mode) {
  if (target_.key) target_.key->name = name_;
  table_.insert(*this);
}

Lock::~Lock() { table_.erase(*this); }

bool LockTable::is_exclusive_user_lock(const Lock& lock) {
  return lock.mode_ == LockMode::kExclusive && lock.target_.database.value_or(0) < kUserDatabases;
}

void LockTable::insert(Lock& lock) {
  (lock.target_.key ? key_locks_[lock.target_.key->hash] : database_locks_).push_back(&lock);
  ++held_;
  exclusive_user_locks_ += is_exclusive_user_lock(lock);
}

void LockTable::erase(Lock& lock) {
  const std::optional<KeyRef>& key = lock.target_.key;
  Locks& locks = key ? key_locks_[key->hash] : database_locks_;
  locks.erase(std::find(locks.begin(), locks.end(), &lock));
  if (key && locks.empty()) key_locks_.erase(key->hash);
  --held_;
  exclusive_user_locks_ -= is_exclusive_user_lock(lock);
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
    return mode == LockMode::kExclusive || held.mode_ == LockMode::kExclusive || held.has_waiting_writer_;
  };
  if (any_overlapping(target, conflicts) || (stored_ != nullptr && stored_->overlap(target, strong))) return nullptr;
  return std::unique_ptr<Lock>(new Lock(*this, target, mode));
}

bool LockTable::is_held(const LockTarget& target) const {
  return any_overlapping(target, [](const Lock&) { return true; });
}

bool LockTable::delays_write(const LockTarget& target) {
  bool delayed = false;
  any_overlapping(target, [&delayed](Lock& held) {
    delayed = held.has_waiting_writer_ = true;
    return false;
  });
  return delayed;
}

bool LockTable::excludes(const LockTarget& target, bool strong) const {
  const auto is_exclusive = [](const Lock& held) { return held.mode_ == LockMode::kExclusive; };
  return (strong && any_overlapping(target, is_exclusive)) || (stored_ != nullptr && stored_->overlap(target, strong));
}

}  // namespace capstan
