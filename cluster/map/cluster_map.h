// The cluster map: the members, each shard's slots and replicas, and the cluster-wide settings. Every change makes a
// new epoch (map_changes.h). A plain value.
//
// The first map follows from the bootstrap document and the configured addresses. Each node derives it at its start,
// so it is neither stored nor sent, and a cluster of release 0.1, which stored no map, keeps its placement.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/ids.h"
#include "base/slot.h"
#include "cluster/map/nodes.h"
#include "cluster/map/shard_layout.h"
#include "consensus/configuration.h"

namespace capstan::cluster {

using Epoch = SlotTable::Epoch;
inline constexpr Epoch kFirstEpoch = SlotTable::kFirstEpoch;

struct MapNode : Node {
  uint64_t id = 0;             // never reused
  Epoch joined = kFirstEpoch;  // tells it from an earlier node of the same name
  bool leaving = false;
  bool operator==(const MapNode&) const = default;
};

struct PlacedReplica {
  std::string node;
  bool voter = true;
  Epoch created = kFirstEpoch;
  // Its Raft id on the given disk. A replica that returns to a node has forgotten its votes, so it gets a new id.
  consensus::PeerId peer_id(consensus::PeerId disk) const;
  bool operator==(const PlacedReplica&) const = default;
};
// The preferred leader is the first.
using ReplicaSet = std::vector<PlacedReplica>;
// Returns nullptr if the set has no replica on that node.
const PlacedReplica* replica_on(const ReplicaSet& replicas, std::string_view node);
std::vector<std::string> nodes_of(const ReplicaSet& replicas);

// A move takes a shard from `replicas` to `next`. A phase ends when all replicas of both sets have completed it, so
// they are never more than one phase apart, and the quorums of any two of them intersect.
enum class MovePhase : uint8_t {
  kNone,
  kCopying,    // the new replicas catch up as Raft learners
  kJoint,      // W and R must be met in both sets; weak writes from before this phase settle
  kSwitching,  // Raft changes its voters; all replicas apply what has settled
  kForced,     // after --force-new-cluster: the one replica makes itself the only voter
};

struct ShardPlacement {
  LogId log;
  consensus::Configuration first_voters;  // at the beginning of the Raft log
  ReplicaSet replicas;
  ReplicaSet next;      // empty outside a move
  ReplicaSet target;    // reached by one move or several
  bool pinned = false;  // the target was set by CAPSTAN MOVE
  MovePhase phase = MovePhase::kNone;
  Epoch phase_epoch = 0;

  bool has_joint_quorums() const { return phase == MovePhase::kJoint || phase == MovePhase::kSwitching; }
  bool at_target() const;
  // In `replicas` or `next`.
  const PlacedReplica* find(std::string_view node) const;
  std::vector<std::string> participants() const;
  // The nodes that count towards W and R, and those of them that evaluate weak commands.
  std::vector<std::string> homes() const { return has_joint_quorums() ? participants() : nodes_of(replicas); }
  std::vector<std::string> coordinators() const;
  // The node must already have its replica: if it has none, data was lost.
  bool expects_data_on(std::string_view node) const;
  // How many replicas have a committed Raft entry, at least.
  uint32_t commit_quorum() const;
  bool operator==(const ShardPlacement&) const = default;
};

struct MapSetting {
  std::string value;
  Epoch changed = kFirstEpoch;
  bool operator==(const MapSetting&) const = default;
};

struct ClusterMap {
  uint64_t cluster_id = 0;
  std::string cluster_name;
  Epoch epoch = kFirstEpoch;
  uint64_t next_node_id = 0;
  std::vector<MapNode> nodes;  // in order of their ids
  ShardLayout layout;
  std::map<ShardId, ShardPlacement> shards;  // those of the layout
  std::map<std::string, MapSetting, std::less<>> settings;
  std::vector<uint64_t> recent_requests;  // tells a node whether its change has committed

  const MapNode* find(std::string_view name) const;
  MapNode* find(std::string_view name);
  // A replica has to move, or a node is leaving.
  bool has_work() const;

  std::string encode() const;
  // kCorrupt: damaged, inconsistent or of a newer format.
  static Result<ClusterMap> decode(std::string_view bytes);
  bool operator==(const ClusterMap&) const = default;
};
using MapSnapshot = std::shared_ptr<const ClusterMap>;

// Brings a process's node list up to date; positions stay as they are. This node keeps its entry, and so do founders
// that `configured` lists.
void update_node_list(Nodes& list, const ClusterMap& map, const Nodes& configured);

}  // namespace capstan::cluster
