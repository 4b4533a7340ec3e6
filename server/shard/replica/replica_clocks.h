// Read-only questions about the records that a shard has on this node, in terms of vector clocks. A weak write is
// *held* once it is in the journal, *applied* once it is in the keyspace, and *settled* once a committed Raft entry
// names it. A short-lived value from Shard::clocks(). Belongs to the shard's worker.
#pragma once

#include <optional>

#include "server/shard/shard_state.h"
#include "server/table/level.h"

namespace capstan {

class ReplicaClocks {
 public:
  explicit ReplicaClocks(const ShardState& shard) : shard_(shard), member_(shard.member.get()) {}

  // Whether every record of a clock from a client or another node is applied here, or is lost for good.
  bool has_applied(const Clock& clock) const;
  // The records that a reply evaluated now may show. At STRONG these include only settled weak writes.
  Clock visible_at(Level level) const;
  Clock without_retired_writers(const Clock& clock) const;

  // --- weak writes. Without a replica there are none.
  Clock held_writes() const { return member_ != nullptr ? member_->writers().held() : Clock(); }
  // Precondition: the node has a replica.
  bool has_settled(const Clock& writes) const;
  // This node's latest weak write, unless it has settled.
  std::optional<Dot> unsettled_own_write() const;
  // Some are still in the journal's buffer.
  bool has_buffered_writes() const { return member_ != nullptr && member_->writers().unwritten(); }
  // The number of unsettled writes that no other replica is known to hold.
  uint64_t writes_held_only_here() const;

 private:
  const ShardState& shard_;
  const GroupMember* member_;
};

}  // namespace capstan
