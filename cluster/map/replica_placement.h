// Which nodes should hold which shards, and which of them should vote and lead. The ring (ring.h) chooses the replicas;
// the leaders are spread evenly over them, which the ring alone would not do for a few shards. Pure functions.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "cluster/map/cluster_map.h"
#include "cluster/map/placement_policy.h"

namespace capstan::cluster {

// Returns each shard's replicas: fewer than the policy asks for if there are too few nodes. Fails if a shard would have
// no voter.
Result<std::map<ShardId, ReplicaSet>> place_replicas(const std::vector<Node>& nodes, const PlacementPolicy& policy,
                                                     const ShardLayout& layout);
// The node that the policy's leader zone names, or nullptr. A zone of the same name takes precedence.
const Node* leading_node(const std::vector<Node>& nodes, const PlacementPolicy& policy);
// Fails if the policy names a zone without nodes, or wants leaders where there are no voters.
Result<> check_zones(const std::vector<Node>& nodes, const PlacementPolicy& policy);

// Best first. A suspect replica has refused or missed a request; a silent one does not answer pings.
enum class Reach : uint8_t { kAnswering, kSuspect, kSilent, kDown };

// Returns the positions in nodes.all: first those in this node's zone, then those in its data centre.
std::vector<unsigned> nearest_first(const Nodes& nodes, const std::vector<std::string>& names);
// Chooses among the result of nearest_first(). Reach counts before distance, and a replica that is down is never
// chosen.
std::optional<unsigned> nearest_replica(const std::vector<unsigned>& replicas,
                                        absl::FunctionRef<Reach(unsigned node)> reach);

}  // namespace capstan::cluster
