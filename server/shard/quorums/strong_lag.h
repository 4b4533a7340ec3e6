// Tells a weak write which STRONG writes its replica may lack (docs/internals/model.md, "Writes on stale data").
// A follower applies a Raft entry only after the leader has acknowledged it, so a weak write that is evaluated in
// between would be concurrent with a STRONG write that its client has already seen. Belongs to the shard's worker.
#pragma once

#include "quorum/writers/last_write_index.h"
#include "server/replication/group_member.h"

namespace capstan {

class StrongLag {
 public:
  // The longest wait of a write for entries, and of an assignment for a quorum read.
  static constexpr int64_t kPatienceMs = 1000;

  explicit StrongLag(const GroupMember& member) : member_(member) {}

  // --- entries that the replica holds
  // Returns the last unapplied entry that changes any key and is worth waiting for; 0 if there is none. A serving
  // leader has none, and neither has a replica that has been unable to apply an entry for kPatienceMs.
  consensus::Index last_entry();
  // The same for one key, by the hash64 of its name. Precondition: last_entry() has just returned an entry.
  consensus::Index last_entry_for(uint64_t hash) const { return keys_.find(hash); }
  // Frees the index of entries that are applied.
  void forget_applied();

  // --- entries that it lacks
  // The leader has committed entries that the replica does not hold, or has not been heard recently.
  bool misses_entries() const;
  // Returns `lags`, unless a read has outlasted kPatienceMs since it was last false. So a long catch-up delays
  // assignments only once.
  bool is_worth_reading(bool lags) {
    is_long_lag_ &= lags;
    return lags && !is_long_lag_;
  }
  void note_long_lag() { is_long_lag_ = true; }

 private:
  void index_new_entries();

  const GroupMember& member_;
  LastWriteIndex keys_;  // filled only when a write asks
  consensus::Index indexed_ = 0;
  consensus::Term indexed_term_ = 0;
  consensus::Index last_with_keys_ = 0;
  consensus::Index applied_ = 0;
  consensus::Time applied_at_ = 0;  // since then, the entry after applied_ is known to be waiting
  bool is_long_lag_ = false;
};

}  // namespace capstan
