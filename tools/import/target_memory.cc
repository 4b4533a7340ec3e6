#include "tools/import/target_memory.h"

#include <algorithm>

namespace capstan::tools {

uint64_t TargetMemory::Usage::fullest_node(uint64_t Need::*kind, const MemoryEstimate& snapshot, Mode mode) const {
  const auto added = [&](ShardId shard) { return snapshot.need(shard, cluster->table).*kind; };
  const auto kept = [&](ShardId shard) {
    return mode != Mode::kReplace && shards.contains(shard) ? shards.at(shard).*kind : 0;
  };
  if (mode == Mode::kRepeatedMerge) return std::max(cluster->fullest_node(added), cluster->fullest_node(kept));
  return cluster->fullest_node([&](ShardId shard) { return added(shard) + kept(shard); });
}

TargetMemory::Usage TargetMemory::read_usage() {
  constexpr int kAttempts = 10;
  for (int attempt = 1;; ++attempt) {
    if (std::optional<Usage> usage = read_shards()) return std::move(*usage);
    if (attempt == kAttempts)
      throw std::runtime_error("the target has split or merged shards, so the user needs CHANGEFEED STATUS");
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
  }
}

// The rows are in slot order. Only a memory limit makes it matter which shard they belong to.
std::optional<TargetMemory::Usage> TargetMemory::read_shards() {
  Usage usage;
  std::optional<EvictionLimit> lowest = limit_;
  const Json rows = target_.control().call({"RDB.USAGE"});
  for (const Json& row : rows) {
    const EvictionLimit limit{row.at(0), row.at(1)};  // the leader may be a node that this tool cannot reach
    if (limit.bytes != 0 && (!lowest || limit.bytes < lowest->bytes)) lowest = limit;
    usage.has_all_shards &= limit.bytes != 0;
    usage.measured &= row.at(4) == 1;
  }
  if (!lowest) return usage;
  const SlotTable table = target_.slot_table();
  if (rows.size() != table.size()) return std::nullopt;
  for (size_t i = 0; i < rows.size(); ++i) usage.shards[table.ranges()[i].shard] = {rows[i].at(2), rows[i].at(3)};
  usage.cluster.emplace(*lowest, table, target_.control());
  return usage;
}

bool TargetMemory::check(const Usage& usage, const MemoryEstimate& snapshot, Mode mode) const {
  return usage.cluster &&
         !usage.cluster->require_room(usage.fullest_node(&Need::all_bytes, snapshot, mode), allow_eviction_,
                                      usage.fullest_node(&Need::pinned_bytes, snapshot, mode));
}

void TargetMemory::check_nodes() {
  limit_ = nodes_.read_lowest();
  nodes_.require_all_checked(allow_eviction_);
}

void TargetMemory::check_estimate(const MemoryEstimate& estimate, Mode mode) {
  check_nodes();
  check(read_usage(), estimate, mode);
}

// A silent node would delay every check, so the nodes are asked only whether a limit that seems exceeded was raised.
void TargetMemory::check_growth() {
  if (allow_eviction_) return;
  const Usage usage = read_usage();
  if (!usage.cluster || usage.fullest_node(&Need::all_bytes) <= usage.cluster->limit.bytes) return;
  limit_ = nodes_.read_lowest();
  check(read_usage());
}

// After a start or a change of policy, a shard measures its keys in the background.
bool TargetMemory::check_result() {
  limit_ = nodes_.read_lowest();
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
    const Usage usage = read_usage();
    if (!usage.measured) continue;
    if (check(usage)) return true;
    return usage.cluster && !usage.has_all_shards &&
           !usage.cluster->require_room(nodes_.most_used_bytes(), allow_eviction_);
  }
}

}  // namespace capstan::tools
