// Gathers the figures of INFO, the metrics and the health checks. The cost does not grow with keys, clients or
// subscriptions. The ReportParts of a NodeReport add the figures whose cost does.
#pragma once

#include "server/process/memory_use.h"
#include "server/stats/figures.h"

namespace capstan {

class Worker;

// Returns the worker's own figures, to which the caller adds shard_figures(). Call it on the worker's thread.
Figures worker_figures(Worker& worker);

// Returns the figures that belong to no worker. Call it on the thread of `caller`.
Figures process_figures(Worker& caller, const MemoryUse& memory);

}  // namespace capstan
