// Asks this node's replica of a shard to act: on leadership, membership, settling and repair. A short-lived value from
// Shard::control(). Precondition of all methods: the node has a replica. Belongs to the shard's worker.
#pragma once

#include <functional>
#include <optional>

#include "server/shard/shard_state.h"

namespace capstan {

struct RepairMessage;

class ReplicaControl {
 public:
  using Time = consensus::Time;

  explicit ReplicaControl(ShardState& shard) : member_(*shard.member) {}

  // --- leadership
  // Starts a transfer to that node. Errors are replies for the client. Precondition: the replica leads.
  Result<> transfer_leadership(std::string_view node, Time now);
  // Starts a transfer if this replica leads and that node is ready to.
  void prefer_leader(std::string_view node, Time now) { member_.prefer_leader(node, now); }
  // Names the nodes that lead only if no other can, and hands over if one of them leads here. Call it periodically.
  void avoid_last_resorts(const std::vector<std::string>& nodes, Time now);
  // Hands over if it leads, and never campaigns again.
  void retire() { member_.retire(); }
  // The last step of a shutdown. Expiry then need not wait for this node (RenewalGuard).
  void announce_stop() { member_.writers().announce_stop(); }

  // --- membership. Call these periodically.
  // The leader takes the group one step towards the members that the map names.
  void mend_membership(const cluster::ShardPlacement& placement, cluster::MembershipPlanner::DiskOf disk_of, Time now) {
    member_.mend_membership(placement, disk_of, now);
  }
  // Repeats the steps that this phase of a move waits for. `node` is this node's name.
  void drive_move(cluster::MovePhase phase, const std::string& node, Time now);

  // --- disk space; see Replica
  void set_moving_in(bool moving_in) { member_.set_moving_in(moving_in); }

  // --- reads at followers; see GroupMember
  consensus::ReadPoint read_point(Time now) { return member_.read_point(now); }
  void hear_commit(consensus::Term term, consensus::Index index) { member_.group().hear_commit(term, index); }
  void track_unsettled_keys(bool on) { member_.track_unsettled_keys(on); }
  void note_settled(const Clock& clock) { member_.note_settled(clock); }

  // --- weak writes and repair
  LastWriteIndex& own_writes() { return member_.writers().own_writes(); }
  // On the leader: returns a Raft index whose commit implies that all applied records have committed or settled. It may
  // have to propose an entry for that, and returns nullopt if it cannot, or if the entry would hold up the log.
  std::optional<consensus::Index> settle_applied(Time now);
  // The pause between background comparisons; 0 turns them off.
  void set_repair_interval(int64_t interval_ms);
  // On the leader. `answers` gets the answers to all of this node's requests.
  void request_repair(const RepairMessage& request, std::function<void(const RepairMessage&)> answers, Time now);

 private:
  GroupMember& member_;
};

}  // namespace capstan
