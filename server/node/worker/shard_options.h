// Derives a shard's options from the settings. The node's limits are divided evenly among the shards of the slot table;
// only maxmemory is divided by use (server/shard/eviction/memory_budget.h).
#pragma once

#include "server/config/settings.h"
#include "server/shard/shard.h"

namespace capstan {

// In both, `shards` is the size of the slot table.
Shard::Options shard_options(const Settings& settings, uint32_t shards);
// Passes on the options that can change while the shard is open.
void reconfigure_shard(Shard& shard, const Settings& settings, uint32_t shards);

}  // namespace capstan
