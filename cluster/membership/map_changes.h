// The changes that operators make to the cluster map. They set the shards' targets, and move_planner.h takes the
// replicas there. Each edits a copy of the map that already has its new epoch; after an error the copy is discarded.
// No I/O.
#pragma once

#include <functional>
#include <span>

#include "cluster/map/cluster_map.h"
#include "cluster/membership/founding.h"

namespace capstan::cluster {

using IsUp = std::function<bool(std::string_view node)>;

// The entry in ClusterMap::settings of a cluster whose default is `command-scope cluster`. Earlier releases founded
// their clusters without it.
inline constexpr std::string_view kDefaultScopeSetting = "default-command-scope";

ClusterMap first_map(const Document& document, const Nodes& configured, const ShardLayout& layout);

// A member may join again from its own address, after it has lost its directory.
Result<> add_node(ClusterMap& map, const Node& node);
// Changes a member's address and zone.
Result<> update_node(ClusterMap& map, const Node& node);
// Marks the node as leaving. It is removed once it has no replicas and no hints.
Result<> drain_node(ClusterMap& map, std::string_view name, const IsUp& is_up);
Result<> remove_node(ClusterMap& map, std::string_view name, const IsUp& is_up);
Result<> move_replica(ClusterMap& map, ShardId id, std::string_view from, std::string_view to, const IsUp& is_up);
// Removes all pins, and places the shards anew.
Result<> rebalance(ClusterMap& map, const IsUp& is_up);
// Checks and applies the values of PlacementPolicy. Other names mean nothing to the map.
Result<> set_settings(ClusterMap& map, const std::map<std::string, std::string>& values, const IsUp& is_up);

// Returns a connected node's disk, and kNoPeer for any other.
using DiskOfNode = std::function<consensus::PeerId(std::string_view node)>;
// Places the layout's new shards and drops those that it has removed. When a transfer ends, the replicas
// are spread evenly. Fails if a new shard's voter is down.
Result<> set_layout(ClusterMap& map, const ShardLayout& layout, const DiskOfNode& disk_of);

struct ForcedShards {
  std::vector<ShardId> without_majority;  // these continue from one replica
  std::vector<ShardId> without_replica;   // these start empty
};
// Removes all other nodes without their consent. Earlier survivors are preferred as a shard's only replica. The epoch
// jumps beyond any that the removed nodes may have reached.
Result<ForcedShards> force_new_cluster(ClusterMap& map, std::span<const std::string> survivors);

}  // namespace capstan::cluster
