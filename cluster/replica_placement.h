// Which nodes hold which shards, and which of them is wanted as the leader: a pure function of the founding document
// (founding.h), hence alike on every node, whatever their configurations say. The ring (ring.h) chooses the replicas;
// the leaders are spread evenly over them, which the ring alone would not do for a few shards.
//
// Any thread; a value that does not change.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "cluster/founding.h"

namespace capstan::cluster {

class ReplicaPlacement {
 public:
  // Precondition: the document is not empty.
  ReplicaPlacement(const Document& document, uint32_t shards);

  // The names of the nodes that hold the shard, each once: the one that should lead it first.
  const std::vector<std::string>& replicas(ShardId shard) const { return replicas_[shard]; }
  bool holds(std::string_view node, ShardId shard) const;
  // All other nodes, in ring order. They store hints while replicas are away.
  const std::vector<std::string>& fallbacks(ShardId shard) const { return fallbacks_[shard]; }

 private:
  std::vector<std::vector<std::string>> replicas_;   // by shard
  std::vector<std::vector<std::string>> fallbacks_;  // by shard
};

// Best first. A suspect replica has refused or missed a request; a silent one does not answer pings.
enum class Reach : uint8_t { kAnswering, kSuspect, kSilent, kDown };

// Returns the position in nodes.all of the replica to ask: in this node's zone, else in its data centre, else anywhere.
// Reach counts before distance, and a replica that is down is never chosen.
std::optional<unsigned> nearest_replica(const Nodes& nodes, const std::vector<std::string>& replicas,
                                        absl::FunctionRef<Reach(unsigned node)> reach);

}  // namespace capstan::cluster
