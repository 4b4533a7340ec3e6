// The shards of one worker, and in a cluster their placement and leaders. It drives their Raft groups and quorums
// in each loop iteration in which they are awake. Every access to a shard wakes it, so do not change one through a
// reference from an earlier iteration. Belongs to the worker.
#pragma once

#include <absl/functional/function_ref.h>

#include <memory>
#include <optional>
#include <vector>

#include "cluster/map/move_planner.h"
#include "cluster/map/replica_placement.h"
#include "cluster/map/ring.h"
#include "server/execution/executor_host.h"
#include "server/execution/local_replica.h"
#include "server/execution/shard_activity.h"
#include "server/shard/shard.h"

namespace capstan {

// Of a shard's leader to the nodes that hold no replica of it: leads 1 <shard> <term>. Term 0: no longer.
inline constexpr std::string_view kLeadsMessage = "leads";

// The reply to a command for a shard that is closing, or is not open yet.
std::string closed_shard_error(ShardId id);

class ShardSet {
 public:
  explicit ShardSet(const ExecutorHost& host) : host_(host) {}

  void add(std::unique_ptr<Shard> shard);
  // Applies the current map, if there is one, to a shard that was added since. After an error, remove the shard.
  Result<> place_added(Shard& shard);
  void stop_accepting(ShardId id) { by_id_[id].accepts = false; }
  // The shard is open here, and takes new commands.
  bool accepts(ShardId id) const { return id < by_id_.size() && by_id_[id].accepts; }
  std::unique_ptr<Shard> remove(ShardId id);
  void clear() {
    for (const auto& shard : shards_) activity_.remove(shard->id());
    shards_.clear();
  }
  // Returns nullptr if the shard belongs to another worker, or is not open.
  Shard* find(ShardId id) const { return is_open(id) ? &(*this)[id] : nullptr; }
  Shard& operator[](ShardId id) const {
    activity_.note_used(id);
    return *by_id_[id].shard;
  }
  auto begin() const {
    wake_all();
    return shards_.begin();
  }
  auto end() const { return shards_.end(); }
  bool empty() const { return shards_.empty(); }
  // These wake no shard.
  Shard& peek(ShardId id) const { return *by_id_[id].shard; }
  bool is_awake(ShardId id) const { return activity_.is_awake(id); }
  const std::vector<std::unique_ptr<Shard>>& observe() const { return shards_; }
  template <typename Visit>
  void for_each_awake(Visit visit) const {
    for (ShardId id = 0; id < by_id_.size(); ++id) {
      if (activity_.is_awake(id)) visit(*by_id_[id].shard);
    }
  }

  // --- placement and leaders
  // Returns nullptr on a single node, and until the cluster is bootstrapped.
  const cluster::ClusterMap* placement() const { return placement_.get(); }
  // Returns nullptr also for a shard that the map has dropped, and that is about to close.
  const cluster::ShardPlacement* placement_of(ShardId id) const;
  // Puts a newer map into effect. `disk` is the identity of this node's data directory.
  Result<> adopt_map(cluster::MapSnapshot map, consensus::PeerId disk);
  // Does this worker's part of the moves. Call it after journal_advanced(). Returns the progress if it has changed.
  std::optional<cluster::NodeProgress> follow_map(absl::FunctionRef<bool(ShardId)> has_pending_replies);
  // Passes the current settings on to the shards' quorums.
  void configure_quorums();
  // N: the number of home replicas of every shard. While it changes, the larger one.
  uint32_t replicas() const;
  // How many replicas have a committed STRONG write, at least.
  uint32_t commit_quorum() const { return placement_ ? commit_quorum_ : replicas() / 2 + 1; }
  bool held_elsewhere(ShardId id) const { return placement_ && !by_id_[id].home; }
  // The nodes that evaluate the shard's weak commands, the nearest first.
  const std::vector<unsigned>& coordinators(ShardId id) const { return by_id_[id].coordinators; }
  // See LocalReplica.
  Clock last_served(ShardId id) const { return by_id_[id].replica ? by_id_[id].replica->last_served() : Clock(); }
  // Whether too few voters of any worker's shard are connected for it to have a leader. False without a map.
  bool lacks_majority(ShardId id) const;
  bool leads(ShardId id) const;
  // The leader's node name; empty if none is known.
  std::string_view leader_of(ShardId id) const;
  // The leader to name to clients: as leader_of(), but empty if it has stepped down or is not connected.
  std::string_view current_leader(ShardId id) const;
  // Until then this node does not hand the shard back to its preferred leader.
  void keep_leadership(ShardId id, int64_t until_ms) { by_id_[id].keep_until_ms = until_ms; }
  // Another node that leads the shard and is connected.
  std::optional<unsigned> leader_elsewhere(ShardId id) const;
  // The longest round trip to a voter of the shard. It is 0 in a LAN, and without a replica.
  int64_t round_trip_ms(ShardId id) const;
  // The term of leader_of().
  consensus::Term term_of(ShardId id) const;
  // The shard has a new leader or term that journal_advanced() has not reported yet.
  bool leader_is_new(ShardId id) const;
  // Takes a leader's announcement. Returns false if it is outdated or this node has a replica.
  bool hear_leader(unsigned node, ShardId id, consensus::Term term);
  ShardStatus status(const Shard& shard) const;

  // --- other nodes
  void peer_connected(unsigned node);
  void peer_lost(unsigned node);
  // The node's present disk; kNoPeer while the node is not connected.
  void set_incarnation(unsigned node, consensus::PeerId peer);
  // Where messages for the node are appended; nullptr if it is not connected.
  resp::OutputBuffer* to_node(std::string_view name) const;
  resp::OutputBuffer* to_node_urgently(std::string_view name) const;
  // Precondition: the node is connected.
  cluster::OutgoingBytes& to_node_sharing(std::string_view name) const;
  void receive_raft(unsigned node, ShardId id, const consensus::Message& message);
  // About ten times a second: leaders adjust their groups' members, and hand over to the preferred leader.
  // Returns true if this node votes in all groups in which it should.
  // `has_host_name` tells whether clients reach a node through DNS.
  using NodeFilter = absl::FunctionRef<bool(std::string_view node)>;
  bool mend_groups(NodeFilter has_host_name);

  // --- the loop
  void wake(ShardId id) const { activity_.wake(id); }
  void wake_all() const { activity_.note_all_used(); }
  // First: wakes the shards that have work by now.
  void wake_due();
  // Last: the shard may fall asleep, unless it has been used or has more to do.
  void end_visit(Shard& shard, bool has_more);
  // Before the journal is written: messages leave, and the journal gets the groups' new entries.
  void end_group_turns(consensus::Time now);
  struct Listener {
    absl::FunctionRef<void(ShardId)> stopped_serving;
    // `after_silence`: the previous leader had not been heard for a while.
    absl::FunctionRef<void(ShardId, bool after_silence)> new_leader;
  };
  // After the journal was written and perhaps synced. Returns true if a leader or an applied clock has changed.
  bool journal_advanced(consensus::Time now, const Listener& listener);
  const SyncDemand& sync_demand() const { return sync_demand_; }
  // The next time at which a group or a quorum has work.
  consensus::Time next_deadline() const;
  // Hands over all leaderships and takes no new ones.
  void retire_groups();

 private:
  struct GroupView {
    consensus::PeerId leader = consensus::kNoPeer;
    consensus::Term term = 0;
    bool serves = false;
    Clock applied;
    consensus::Time heard_at = 0;  // from a leader
    bool has_backlog = false;
    bool operator==(const GroupView&) const = default;
  };
  struct Entry {
    Shard* shard = nullptr;
    bool accepts = false;
    std::unique_ptr<LocalReplica> replica;  // once there is a map
    bool home = false;
    std::vector<unsigned> coordinators;
    GroupView group;  // as of the last loop iteration
    // The leader's announcement, if this node has no replica.
    std::optional<unsigned> announced_leader;
    consensus::Term announced_term = 0;
    bool announcement_holds = false;
    int64_t keep_until_ms = 0;
  };

  bool is_open(ShardId id) const { return id < by_id_.size() && by_id_[id].shard != nullptr; }
  Result<> apply_map(Shard& shard);
  Result<> place(Shard& shard);
  PreferenceList preference_list(ShardId id) const;
  void follow_placement(Shard& shard, bool idle, cluster::NodeProgress& progress);
  void mend_membership(Shard& shard);
  bool advance_group(Shard& shard, consensus::Time now, const Listener& listener);
  bool is_reachable_again(unsigned node, NodeFilter has_host_name) const;
  void announce(ShardId id, unsigned node);

  const ExecutorHost& host_;
  std::vector<std::unique_ptr<Shard>> shards_;
  std::vector<Entry> by_id_;
  mutable ShardActivity activity_;
  SyncDemand sync_demand_;
  // By node.
  std::vector<consensus::PeerId> incarnations_;
  std::vector<int64_t> connected_since_ms_;
  consensus::PeerId disk_ = consensus::kNoPeer;
  cluster::MapSnapshot placement_;
  // These follow from the map.
  std::optional<cluster::Ring> ring_;
  uint32_t replicas_ = 0;
  uint32_t commit_quorum_ = 0;
  cluster::NodeProgress progress_;
  int64_t next_follow_ms_ = 0;
};

}  // namespace capstan
