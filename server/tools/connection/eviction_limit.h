// What the tools that load data need to know about a target that evicts (docs/caching.md, "While data is loaded").
#pragma once

#include <optional>

#include "server/tools/connection/server_connection.h"

namespace capstan::tools {

inline constexpr const char* kAllowEvictionFlag = "--allow-eviction";
inline constexpr const char* kAllowEvictionHelp =
    "Load more than the target's maxmemory; it evicts the excess afterwards";

struct EvictionLimit {
  uint64_t bytes = 0;
  std::string policy;
};

// The keys do not fit the target's maxmemory.
struct OverLimit : std::runtime_error {
  using runtime_error::runtime_error;
};

// nullopt: this node evicts nothing.
std::optional<EvictionLimit> eviction_limit(ServerConnection& server);
// Tells the operator how to make the target keep so many bytes.
std::string room_advice(uint64_t needed_bytes);
// If the fullest node needs more than the limit, throws OverLimit, or with `allow_eviction` prints a warning.
void require_room(const EvictionLimit& limit, uint64_t needed_bytes, bool allow_eviction);
// The shards of each node. Without a map, as on a single node, one node has them all.
std::map<std::string, std::vector<uint32_t>> shards_by_node(ServerConnection& server, uint32_t shard_count);

}  // namespace capstan::tools
