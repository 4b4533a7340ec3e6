// Keeps restore and standby from loading more than a target that evicts would keep (docs/caching.md).
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "server/tools/connection/eviction_limit.h"
#include "server/tools/feed_endpoint.h"
#include "server/tools/import/memory_estimate.h"

namespace capstan::tools {

struct EvictingCluster {
  EvictionLimit limit;  // the lowest of the nodes that answer
  SlotTable table;
  std::map<std::string, std::vector<uint32_t>> shards_by_node;
};

// Returns nullopt if it evicts nothing, and after a warning if the user may not read its configuration.
std::optional<EvictingCluster> find_eviction(FeedEndpoint& cluster);

// Both throw OverLimit unless the data fits or `allow_eviction` is set. This one returns whether it fits.
bool check_room_for_restore(const EvictingCluster& target, const MemoryEstimate& size, bool allow_eviction);
// A link has no end, so the data fits only if the source's own limit bounds it.
void check_room_for_link(const EvictingCluster& target, const std::optional<EvictingCluster>& source,
                         bool allow_eviction);

}  // namespace capstan::tools
