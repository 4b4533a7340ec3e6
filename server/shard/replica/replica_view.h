// Read-only questions about this node's replica of a shard: its role in the Raft group, and how current it is.
// A view is a short-lived value from Shard::replica(). Belongs to the shard's worker.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "server/shard/shard_state.h"

namespace capstan {

class ReplicaView {
 public:
  explicit ReplicaView(const ShardState& shard) : member_(shard.member.get()) {}

  // False on a single node, before bootstrap, and if only other nodes hold the shard. All other predicates are then
  // false too, and names are empty.
  bool exists() const { return member_ != nullptr; }

  // --- role
  bool leads() const { return exists() && member_->group().leads(); }
  bool leads_in(consensus::Term term) const { return exists() && member_->leads_in(term); }
  // The replica leads, has applied the entries of earlier terms, and is not handing over.
  bool can_propose() const { return exists() && member_->serves(); }
  // The replica is a voter, and the configuration is not joint.
  bool votes() const { return exists() && member_->votes(); }
  // These return node names.
  std::string_view leader() const { return exists() ? member_->leader() : std::string_view(); }
  std::string_view node_of(consensus::PeerId peer) const { return exists() ? member_->node_of(peer) : ""; }
  // Returns nullopt until the latest configuration is applied and no longer joint.
  std::optional<std::vector<std::string>> applied_voters() const;

  // --- data
  // The keyspace is a state that the group has had, and includes this node's own writes.
  bool is_complete() const { return exists() && is_whole(member_->recovery()); }
  bool is_loading() const { return exists() && member_->recovery() == RecoveryState::kReplaying; }
  bool fetches_history() const { return exists() && member_->recovery() == RecoveryState::kFetching; }
  bool in_state_transfer() const { return exists() && member_->recovery() == RecoveryState::kTransferring; }
  // The replica has applied all entries that had committed at `time`.
  bool current_since(consensus::Time time) const { return exists() && member_->current_since(time); }
  // The index of the last proposed entry, including an open shared record. Precondition: exists().
  consensus::Index last_proposed_index() const { return member_->last_number(); }
  // An uncommitted Raft entry changes the key.
  bool has_pending_write(Database database, std::string_view key) const {
    return pending_key(database, key) != nullptr;
  }
  // The key as those entries leave it, or nullptr.
  const PendingKey* pending_key(Database database, std::string_view key) const {
    return exists() && !member_->pending().empty() ? member_->pending().find(database, key) : nullptr;
  }

  // --- backlogs of weak writes (docs/internals/model.md, "Backlogs")
  // This node has written more than will settle soon.
  bool has_own_backlog() const { return exists() && member_->writers().has_own_backlog(); }
  // The replica leads, and a majority lacks many of the weak writes that it has applied.
  bool leads_with_backlog() const { return exists() && member_->unsettled().is_backlog(); }
  // On a leader. `hash` is the hash64 of a key.
  bool is_unsettled(uint64_t hash) const { return exists() && member_->unsettled().contains(hash); }
  bool is_in_backlog(uint64_t hash) const { return leads_with_backlog() && is_unsettled(hash); }

  // Of the Raft entries and weak writes that are in memory, without those that SharedBytes::total_bytes() counts.
  uint64_t log_memory_bytes() const;
  // See GroupMember::memory_bytes().
  uint64_t index_memory_bytes() const { return exists() ? member_->memory_bytes() : 0; }

  // --- the Raft log. Precondition: exists().
  const consensus::Group& raft() const { return member_->group(); }
  consensus::Index applied_index() const { return member_->applied(); }
  // For reads at followers; see GroupMember.
  bool has_unsettled_writes() const { return !member_->unsettled().empty(); }
  bool tracks_unsettled_keys() const { return member_->tracks_unsettled_keys(); }
  Hlc newest_applied_timestamp() const { return member_->newest_applied_timestamp(); }
  consensus::Index last_applied_transaction() const { return member_->last_applied_transaction(); }
  // On the leader: the number of other replicas that have synced the log up to `index`.
  uint32_t followers_with(consensus::Index index) const { return member_->others_with(index); }

 private:
  GroupMember* member_;
};

}  // namespace capstan
