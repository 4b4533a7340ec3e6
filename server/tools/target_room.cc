#include "server/tools/target_room.h"

#include <algorithm>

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
  return require_room(target.limit, needed_bytes, allow_eviction);
}

void check_room_for_link(const EvictingCluster& target, const std::optional<EvictingCluster>& source,
                         bool allow_eviction) {
  const std::string loss = ", and after a promotion " + target.limit.policy +
                           " would evict what exceeds the target's maxmemory of " + std::to_string(target.limit.bytes);
  // A volatile policy does not bound the keys without a TTL, which only a volatile target would keep too.
  if (!source || (source->limit.keeps_persistent_keys() && !target.limit.keeps_persistent_keys())) {
    const std::string advice = "To hold all keys, set maxmemory-policy noeviction on every node of the target. ";
    return refuse_eviction("the source has no size limit" + loss, advice + kPersistAdvice, allow_eviction);
  }
  const double ratio = largest_share(target) / largest_share(*source);
  const auto bytes = static_cast<uint64_t>(static_cast<double>(source->limit.bytes) * ratio);
  if (bytes <= target.limit.bytes) return;
  refuse_eviction("the source may grow to " + std::to_string(bytes) + " bytes" + loss, room_advice(bytes),
                  allow_eviction);
}

}  // namespace capstan::tools
