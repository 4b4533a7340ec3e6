#include "server/tools/target_room.h"

#include <algorithm>
#include <iostream>

#include "server/tools/backup/interrupt.h"
#include "server/tools/output.h"

namespace capstan::tools {
namespace {

// Returns false if the node cannot be reached.
bool add_limit_of_node(const ConnectionOptions& node, const SlotTable& table,
                       std::optional<EvictingCluster>& found) try {
  ServerConnection server(node);
  const std::optional<EvictionLimit> limit = eviction_limit(server);
  if (limit && (!found || limit->bytes < found->limit.bytes))
    found = EvictingCluster{*limit, table, shards_by_node(server, table.size())};
  return true;
} catch (const ConnectionError&) {
  return false;
} catch (const ReplyError& error) {
  if (!error.has_prefix("NOPERM") && !error.has_prefix("ERR unknown")) return false;
  std::cerr << "Warning: cannot check whether " + node.address() + " evicts keys: " + printable(error.what()) + "\n";
  return true;
}

// The part of all keys that the fullest node holds.
double largest_share(const EvictingCluster& cluster) {
  size_t most = 1;
  for (const auto& [node, shards] : cluster.shards_by_node) most = std::max(most, shards.size());
  return static_cast<double>(most) / cluster.table.size();
}

}  // namespace

std::optional<EvictingCluster> find_eviction(FeedEndpoint& cluster) {
  constexpr int kAttempts = 50;
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    const SlotTable& table = cluster.client.slot_table();
    cluster.client.status(0);  // waits for the cluster as every other call does
    std::optional<EvictingCluster> found;
    std::vector<std::string> unreachable;
    for (const ConnectionOptions& node : cluster.connection.nodes()) {
      if (!add_limit_of_node(node, table, found)) unreachable.push_back(node.address());
    }
    if (unreachable.size() < cluster.connection.nodes().size()) {
      for (const std::string& address : unreachable)
        std::cerr << "Warning: cannot check whether " + address + " evicts keys: it does not answer\n";
      return found;
    }
    backup::interruptible_sleep(std::chrono::milliseconds(100));
  }
  throw ConnectionError("no node answers CONFIG GET maxmemory");
}

bool check_room_for_restore(const EvictingCluster& target, const MemoryEstimate& size, bool allow_eviction) {
  uint64_t needed_bytes = 0;
  for (const auto& [node, shards] : target.shards_by_node)
    needed_bytes = std::max(needed_bytes, size.need(shards, target.table).all_bytes);
  require_room(target.limit, needed_bytes, allow_eviction);
  return needed_bytes <= target.limit.bytes;
}

void check_room_for_link(const EvictingCluster& target, const std::optional<EvictingCluster>& source,
                         bool allow_eviction) {
  // A volatile policy does not bound the keys without a TTL, which only a volatile target would keep too.
  const auto keeps_persistent_keys = [](const EvictingCluster& of) { return of.limit.policy.starts_with("volatile"); };
  const bool bounded = source && (!keeps_persistent_keys(*source) || keeps_persistent_keys(target));
  const double ratio = bounded ? largest_share(target) / largest_share(*source) : 0;
  const auto needed_bytes = bounded ? static_cast<uint64_t>(static_cast<double>(source->limit.bytes) * ratio) : 0;
  if (bounded && needed_bytes <= target.limit.bytes) return;
  const std::string problem =
      (bounded ? "the source may grow to " + std::to_string(needed_bytes) + " bytes" : "the source has no size limit") +
      ", and after a promotion " + target.limit.policy + " would evict what exceeds the target's maxmemory of " +
      std::to_string(target.limit.bytes);
  if (!allow_eviction) {
    const std::string advice = bounded
                                   ? room_advice(needed_bytes)
                                   : "To hold all keys, set maxmemory-policy noeviction on every node of the target";
    throw OverLimit(problem + ". " + advice + ". To accept the loss, add " + kAllowEvictionFlag);
  }
  std::cerr << "Warning: " << problem << ".\n";
}

}  // namespace capstan::tools
