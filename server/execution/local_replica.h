// Makes this node's replica of a shard follow the cluster map: creates it, takes it through the phases of a move
// (cluster/map/cluster_map.h), and deletes it once it has moved away. Belongs to the shard's worker.
#pragma once

#include <optional>

#include "cluster/map/cluster_map.h"
#include "server/shard/shard.h"

namespace capstan {

class LocalReplica {
 public:
  // `shard` outlives the object. `disk` is the identity of this node's data directory.
  LocalReplica(Shard& shard, std::string node, consensus::PeerId disk)
      : shard_(shard), node_(std::move(node)), disk_(disk) {}

  // The shard has the replica that the map names, not an earlier one.
  bool exists(const cluster::ShardPlacement& placement) const;
  // Returns true if it has created the replica. After an error it can be tried again.
  Result<bool> create_if_missing(const cluster::ShardPlacement& placement);
  // Returns true if it has deleted a replica that the map does not name. Precondition: no reply waits for the shard.
  bool delete_if_obsolete(const cluster::ShardPlacement& placement);
  // Starts or stops evaluating weak commands here.
  void update_coordination(const cluster::ShardPlacement& placement);
  // Does this node's part of a move. Returns true once it has completed the phase. `idle`: no reply waits for the
  // shard.
  bool advance(const cluster::ShardPlacement& placement, bool idle, consensus::Time now);

  // What local clients may have seen on this replica before their commands began to be forwarded; else empty.
  Clock last_served() const;
  // The shard counts on this replica, but it lags, is in a state transfer or cannot vote yet.
  bool is_catching_up(const cluster::ShardPlacement& placement, consensus::Time now) const;

 private:
  bool has_completed(const cluster::ShardPlacement& placement, bool idle, consensus::Time now);
  bool needs_leaving_replica(const cluster::ShardPlacement& placement) const;
  bool earlier_writes_have_settled(bool stays);
  bool has_applied_voters(const cluster::ReplicaSet& replicas) const;

  Shard& shard_;
  std::string node_;
  consensus::PeerId disk_;
  Clock last_served_;
  // Of the current phase.
  cluster::Epoch phase_epoch_ = 0;
  consensus::Time phase_began_ = 0;
  consensus::Time next_reminder_ = 0;
  std::optional<Clock> must_settle_;
  bool completed_ = false;
  bool reported_damage_ = false;
};

}  // namespace capstan
