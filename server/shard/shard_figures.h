// A shard's share of the figures of INFO and the metrics.
#pragma once

#include "server/stats/figures.h"

namespace capstan {

class Shard;

// Returns the figures that the shard has counted, with its gauges as they are now. Call it on the shard's worker.
Figures shard_figures(Shard& shard);

}  // namespace capstan
