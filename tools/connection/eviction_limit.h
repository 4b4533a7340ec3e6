// Compares the data of an import, a restore or a standby link with the maxmemory of a target that evicts
// (docs/reference/caching.md, "While data is loaded").
#pragma once

#include <functional>
#include <optional>

#include "cluster/map/slot_table.h"
#include "tools/connection/server_connection.h"

namespace capstan::tools {

inline constexpr const char* kAllowEvictionFlag = "--allow-eviction";
inline constexpr const char* kAllowEvictionHelp =
    "Load the keys even if they may exceed the target's maxmemory; it evicts the excess afterwards";
inline constexpr const char* kPersistAdvice =
    "With command-scope node, CONFIG SET lasts only until a restart, so change the nodes' configuration too";

struct EvictionLimit {
  uint64_t bytes = 0;
  std::string policy;

  bool keeps_persistent_keys() const { return policy.starts_with("volatile"); }
};

// The keys do not fit the target's maxmemory, or may not.
struct OverLimit : std::runtime_error {
  using runtime_error::runtime_error;
};

// Throws OverLimit, or only prints a warning with `allow_eviction`.
void refuse_eviction(const std::string& problem, const std::string& advice, bool allow_eviction);

class EvictingCluster {
 public:
  // Asks `server` for the shards of each node.
  EvictingCluster(EvictionLimit lowest, SlotTable slots, ServerConnection& server);

  // Returns the largest sum over the shards of one node.
  uint64_t fullest_node(const std::function<uint64_t(ShardId)>& size_of) const;
  // Returns whether the keys of the fullest node fit the limit. If they do not, it throws OverLimit, or only prints a
  // warning with `allow_eviction`. It always throws if `pinned_bytes`, of keys that the policy cannot evict, do not
  // fit.
  bool require_room(uint64_t needed_bytes, bool allow_eviction, uint64_t pinned_bytes = 0) const;
  // The same for a standby link. A link has no end, so the data fits only if the source's own limit bounds it.
  void require_room_for_link(const std::optional<EvictingCluster>& source, bool allow_eviction) const;

  EvictionLimit limit;  // the lowest of the nodes
  SlotTable table;

 private:
  std::map<std::string, std::vector<ShardId>> shards_by_node_;
};

}  // namespace capstan::tools
