// Checks that the nodes have the disk space for a split or merge.
#pragma once

#include <cstdint>

#include "cluster/map/cluster_map.h"
#include "server/node/load_monitor.h"

namespace capstan {

// `layout` has the transfer that is about to begin, and `map` is the one before it, or nullptr on a single node. The
// error names a node that is short of space. A node or shard that has not reported passes.
Result<> check_transfer_space(const cluster::ShardLayout& layout, const cluster::ClusterMap* map,
                              const LoadMonitor& loads, uint64_t journal_limit);

}  // namespace capstan
