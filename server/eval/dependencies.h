// Tracks what a STRONG record at a leader depends on beyond the committed state: pending Raft entries, and weak writes
// that have not settled (docs/internals/model.md, "STRONG" and "Settling"). The reply must wait until those have
// committed.
#pragma once

#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/writers/unsettled_keys.h"
#include "server/eval/key_ref.h"
#include "server/eval/pending.h"
#include "server/eval/write_set.h"

namespace capstan {

class Dependencies {
 public:
  Dependencies(const lmdb_store::Keyspace& keyspace, WriteSet& writes) : keyspace_(keyspace), writes_(writes) {}

  // Both outlive this object. A single node has neither.
  void attach(PendingKeys* pending, const UnsettledKeys* unsettled) {
    attached_pending_ = pending;
    attached_unsettled_ = unsettled;
  }
  // Whether other logs may write to the shard concurrently.
  bool replicated() const { return attached_pending_ != nullptr; }

  // Call it when a write set begins or resumes.
  void begin() {
    const bool strong = writes_.strong;
    pending_ = strong && attached_pending_ != nullptr && !attached_pending_->empty() ? attached_pending_ : nullptr;
    unsettled_ =
        strong && attached_unsettled_ != nullptr && !attached_unsettled_->empty() ? attached_unsettled_ : nullptr;
    if (pending_ != nullptr && pending_->swaps_databases()) writes_.saw_pending = true;
  }
  // Returns nullptr unless a pending entry changes the DatabaseMap. It needs no write set.
  PendingKeys* pending_swap() const {
    return attached_pending_ != nullptr && attached_pending_->swaps_databases() ? attached_pending_ : nullptr;
  }

  // --- pending entries; weak records see none
  bool has_pending() const { return pending_ != nullptr; }
  bool pending_clears(Database database) const { return pending_ != nullptr && pending_->clears(database); }
  // Returns nullptr if no pending entry changes the key. Adds no dependency.
  const PendingKey* peek_pending(Database database, std::string_view name) const {
    return pending_ == nullptr ? nullptr : pending_->find(database, name);
  }
  // As peek_pending(), and the record depends on the result.
  const PendingKey* read_pending(const KeyRef& key) {
    const PendingKey* const found = peek_pending(key.database, key.name);
    if (found != nullptr) writes_.saw_pending = true;
    return found;
  }
  // Calls visit(name, pending_key) for the database's pending keys. The record depends on all pending entries.
  template <typename Visitor>
  void read_all_pending(Database database, Visitor visit) {
    if (pending_ == nullptr) return;
    writes_.saw_pending = true;
    pending_->for_each(database, visit);
  }

  // --- unsettled weak writes
  // The record reads or changes this key.
  void add_key(const KeyRef& key) {
    if (unsettled_ != nullptr && unsettled_->contains(key.hash)) [[unlikely]]
      cover_unsettled();
  }
  // The record may read or change any key.
  void add_all_keys() {
    if (unsettled_ != nullptr) cover_unsettled();
  }
  // Whether add_all_keys() would hold up the Raft log. If not, it is a cheap substitute for many calls of add_key().
  bool has_backlog() const { return unsettled_ != nullptr && unsettled_->is_backlog(); }

 private:
  void cover_unsettled();

  const lmdb_store::Keyspace& keyspace_;
  WriteSet& writes_;
  PendingKeys* attached_pending_ = nullptr;
  const UnsettledKeys* attached_unsettled_ = nullptr;
  PendingKeys* pending_ = nullptr;            // nullptr if this record sees none
  const UnsettledKeys* unsettled_ = nullptr;  // nullptr if the record's context covers them all
};

}  // namespace capstan
