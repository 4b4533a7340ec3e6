// Which weak levels a node can serve with the replicas that it reaches. No I/O.
#pragma once

#include "server/admin/topology.h"
#include "server/config/settings.h"

namespace capstan {

// Whether reads and writes at the level can succeed in every shard. False for STRONG.
bool serves_weak_level(const BasicConsistency& level, const Topology& topology, const Settings& settings);

}  // namespace capstan
