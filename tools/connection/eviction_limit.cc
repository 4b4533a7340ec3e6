#include "tools/connection/eviction_limit.h"

#include <algorithm>
#include <iostream>
#include <numeric>

namespace capstan::tools {
namespace {

std::string room_advice(uint64_t needed_bytes) {
  return "To hold all keys, raise maxmemory to " + std::to_string(needed_bytes) +
         " on every node, or run CONFIG SET maxmemory-policy noeviction on every node, which keeps all keys on disk. " +
         kPersistAdvice;
}

// The part of all keys that the fullest node holds.
double largest_share(const EvictingCluster& cluster) {
  const uint64_t slots = cluster.fullest_node([&](ShardId shard) { return cluster.table.slots_of(shard).size(); });
  return static_cast<double>(std::max<uint64_t>(slots, 1)) / kSlots;
}

}  // namespace

void refuse_eviction(const std::string& problem, const std::string& advice, bool allow_eviction) {
  if (!allow_eviction) throw OverLimit(problem + ". " + advice + ". To accept the loss, add " + kAllowEvictionFlag);
  std::cerr << "Warning: " << problem << ".\n";
}

// Without a map, as on a single node, one node has all shards.
EvictingCluster::EvictingCluster(EvictionLimit lowest, SlotTable slots, ServerConnection& server)
    : limit(std::move(lowest)), table(std::move(slots)) {
  try {
    const Json map = to_object(server.call({"CAPSTAN", "MAP"}));
    for (const Json& row : map.at("shards")) {
      const Json shard = to_object(row);
      for (const Json& node : shard.at("replicas"))
        shards_by_node_[node.get<std::string>()].push_back(shard.at("shard"));
    }
  } catch (const ReplyError&) {
    shards_by_node_ = {{"", table.ids()}};
  }
}

uint64_t EvictingCluster::fullest_node(const std::function<uint64_t(ShardId)>& size_of) const {
  uint64_t most = 0;
  for (const auto& [node, shards] : shards_by_node_)
    most = std::max(most, std::transform_reduce(shards.begin(), shards.end(), uint64_t{0}, std::plus(), size_of));
  return most;
}

bool EvictingCluster::require_room(uint64_t needed_bytes, bool allow_eviction, uint64_t pinned_bytes) const {
  const std::string exceeds = ", which exceeds the target's maxmemory of " + std::to_string(limit.bytes);
  if (limit.keeps_persistent_keys() && pinned_bytes > limit.bytes) {
    throw OverLimit("the keys need about " + std::to_string(pinned_bytes) + " bytes that " + limit.policy +
                    " cannot evict" + exceeds + ". " + room_advice(needed_bytes));
  }
  if (needed_bytes <= limit.bytes) return true;
  const std::string problem = "the keys need about " + std::to_string(needed_bytes) + " bytes" + exceeds;
  refuse_eviction(problem + ", and " + limit.policy + " then evicts some", room_advice(needed_bytes), allow_eviction);
  return false;
}

void EvictingCluster::require_room_for_link(const std::optional<EvictingCluster>& source, bool allow_eviction) const {
  const std::string loss = ", and after a promotion " + limit.policy +
                           " would evict what exceeds the target's maxmemory of " + std::to_string(limit.bytes);
  // A volatile policy does not bound the keys without a TTL, which only a volatile target would keep too.
  if (!source || (source->limit.keeps_persistent_keys() && !limit.keeps_persistent_keys())) {
    const std::string advice = "To hold all keys, set maxmemory-policy noeviction on every node of the target. ";
    return refuse_eviction("the source has no size limit" + loss, advice + kPersistAdvice, allow_eviction);
  }
  const double ratio = largest_share(*this) / largest_share(*source);
  const auto bytes = static_cast<uint64_t>(static_cast<double>(source->limit.bytes) * ratio);
  if (bytes <= limit.bytes) return;
  refuse_eviction("the source may grow to " + std::to_string(bytes) + " bytes" + loss, room_advice(bytes),
                  allow_eviction);
}

}  // namespace capstan::tools
