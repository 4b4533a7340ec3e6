// A shard's share of the figures of INFO and the metrics.
#pragma once

#include "server/stats/figures.h"

namespace capstan {

class Shard;
struct ShardStatus;
namespace backup {
struct FeedStats;
}

// Returns the figures that the shard has counted, with its gauges as they are now. Call it on the shard's worker.
Figures shard_figures(Shard& shard);
// The same, for a caller that has already asked the shard for its status and the statistics of its feed.
Figures shard_figures(Shard& shard, const ShardStatus& status, const backup::FeedStats& feed);

}  // namespace capstan
