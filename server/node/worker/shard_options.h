// Derives a shard's options from the settings. The node's limits are divided evenly among the shards of the slot table;
// only maxmemory is divided by use (server/shard/eviction/memory_budget.h).
#pragma once

#include "server/config/settings.h"
#include "server/shard/shard.h"

namespace capstan {

// A spare shard gets little memory, because no client reads its keys.
Shard::Options shard_options(const Settings& settings, const SlotTable& table, ShardId id);

}  // namespace capstan
