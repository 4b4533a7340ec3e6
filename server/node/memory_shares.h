// A node's cache is divided evenly among the shards that it holds.
#pragma once

#include <algorithm>

#include "server/config/settings.h"

namespace capstan {

// An estimate: the placement is not known when the shards open.
inline uint64_t held_shards(const Settings& settings) {
  if (!settings.cluster) return settings.shards;
  uint64_t nodes = 0;
  for (const cluster::Node& node : settings.cluster->all) nodes += !node.removed;
  const uint64_t replicas = std::min<uint64_t>(settings.cluster->replicas, nodes);
  return std::max<uint64_t>((settings.shards * replicas + nodes - 1) / nodes, 1);
}

// The shards divide maxmemory among themselves (server/shard/eviction/memory_budget.h).
inline const EvictionOptions& shard_eviction_options(const Settings& settings) { return settings.eviction; }

}  // namespace capstan
