// What the tools that load data need to know about a target that evicts (docs/caching.md, "While data is loaded").
#pragma once

#include <optional>
#include <set>

#include "server/tools/connection/server_connection.h"

namespace capstan::tools {

inline constexpr const char* kAllowEvictionFlag = "--allow-eviction";
inline constexpr const char* kAllowEvictionHelp =
    "Load more than the target's maxmemory; it evicts the excess afterwards";
inline constexpr const char* kPersistAdvice =
    "Change the nodes' configuration too, because a restart undoes CONFIG SET";

struct EvictionLimit {
  uint64_t bytes = 0;
  std::string policy;

  bool keeps_persistent_keys() const { return policy.starts_with("volatile"); }
};

// The keys do not fit the target's maxmemory.
struct OverLimit : std::runtime_error {
  using runtime_error::runtime_error;
};

// Asks every node of a cluster for its limit, because a follower evicts by its own once it leads. Prints one warning
// for each node that it cannot check.
class NodeLimits {
 public:
  // The first of these nodes to answer names the others.
  explicit NodeLimits(const std::vector<ConnectionOptions>& nodes);

  // Returns nullopt if no node that answers evicts. Throws ConnectionError if none answers.
  std::optional<EvictionLimit> read_lowest();
  // Connects to the last node that answered read_lowest().
  ServerConnection connect() const { return ServerConnection(answered_.value()); }

 private:
  void add(ConnectionOptions node);
  void discover(ServerConnection& server, const ConnectionOptions& entry);
  void warn(const std::string& nodes, const std::string& reason);

  std::vector<ConnectionOptions> nodes_;
  std::optional<ConnectionOptions> answered_;
  std::set<std::string> warned_;
};

// Tells the operator how to make the target keep so many bytes.
std::string room_advice(uint64_t needed_bytes);
// Throws OverLimit with the problem and the advice. With `allow_eviction` it only prints a warning.
void refuse_eviction(const std::string& problem, const std::string& advice, bool allow_eviction);
// Returns whether the keys of the fullest node fit the limit, and calls refuse_eviction() if they do not.
bool require_room(const EvictionLimit& limit, uint64_t needed_bytes, bool allow_eviction);
// The shards of each node. Without a map, as on a single node, one node has them all.
std::map<std::string, std::vector<uint32_t>> shards_by_node(ServerConnection& server, const std::vector<uint32_t>& all);

}  // namespace capstan::tools
