// Places the replicas and leaders of a cluster that has split or merged shards. It follows the same rules for zones as
// the ring, but starts from the present targets, and moves a replica only if that makes the nodes' shares more equal.
// No I/O.
#pragma once

#include "cluster/map/cluster_map.h"
#include "cluster/map/placement_policy.h"

namespace capstan::cluster {

enum class Spreading : uint8_t {
  kFill,  // only adds and removes replicas as the policy demands
  kEven,  // the nodes' numbers of replicas and of leaders then differ by at most one, where zones and pins allow it
};

// Sets the shards' targets. Pinned shards stay where they are. So do merged ones, which count for no node. Fails if a
// shard would have no voter.
Result<> spread_replicas(ClusterMap& map, const PlacementPolicy& policy, Spreading spreading);

}  // namespace capstan::cluster
