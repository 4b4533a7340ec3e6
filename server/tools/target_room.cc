#include "server/tools/target_room.h"

#include <algorithm>
#include <iostream>

#include "server/tools/backup/interrupt.h"

namespace capstan::tools {
namespace {

// The part of all keys that the fullest node holds.
double largest_share(const EvictingCluster& cluster) {
  uint32_t most = 1;
  for (const auto& [node, shards] : cluster.shards_by_node) {
    uint32_t slots = 0;
    for (const ShardId shard : shards) slots += cluster.table.slots_of(shard).size();
    most = std::max(most, slots);
  }
  return static_cast<double>(most) / kSlots;
}

}  // namespace

std::optional<EvictingCluster> find_eviction(FeedEndpoint& cluster) {
  constexpr int kAttempts = 50;
  for (int attempt = 1;; ++attempt) {
    const SlotTable& table = cluster.client.slot_table();
    cluster.client.status(0);  // waits for the cluster as every other call does
    try {
      NodeLimits limits(cluster.connection.nodes());
      const std::optional<EvictionLimit> limit = limits.read_lowest();
      if (!limit) return std::nullopt;
      ServerConnection server = limits.connect();
      return EvictingCluster{*limit, table, shards_by_node(server, table.ids())};
    } catch (const ConnectionError&) {
      if (attempt == kAttempts) throw;
    }
    backup::interruptible_sleep(std::chrono::milliseconds(100));
  }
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
                                   : "To hold all keys, set maxmemory-policy noeviction on every node of the target. " +
                                         std::string(kPersistAdvice);
    throw OverLimit(problem + ". " + advice + ". To accept the loss, add " + kAllowEvictionFlag);
  }
  std::cerr << "Warning: " << problem << ".\n";
}

}  // namespace capstan::tools
