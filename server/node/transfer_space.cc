#include "server/node/transfer_space.h"

#include <algorithm>
#include <set>

#include "base/hash.h"
#include "cluster/membership/map_changes.h"
#include "lmdb-store/io/disk_space.h"

namespace capstan {
namespace {

// The target stores the copy. The source of a split rewrites its file, while that of a merge is only deleted.
std::set<std::string> nodes_needing_space(cluster::ShardLayout layout, cluster::ClusterMap map) {
  const cluster::SlotTransfer transfer = *layout.transfer;
  if (!transfer.merges) {
    layout.begin_copying(layout.shards.at(transfer.source).slots.last());
    // Only the new shard's place matters, so the disks are made up.
    static_cast<void>(cluster::set_layout(map, layout, [](std::string_view node) { return hash64(node); }));
  }
  std::set<std::string> nodes;
  for (const auto& [id, shard] : map.shards) {
    if (id != transfer.target && (id != transfer.source || transfer.merges)) continue;
    for (const cluster::ReplicaSet* const replicas : {&shard.replicas, &shard.target}) {
      for (const cluster::PlacedReplica& replica : *replicas) nodes.insert(replica.node);
    }
  }
  return nodes;
}

}  // namespace

// How a split divides the bytes is not known yet, but the copy and the rewritten rest add up to the source. The copy
// also passes through the journal.
Result<> check_transfer_space(const cluster::ShardLayout& layout, const cluster::ClusterMap* map,
                              const LoadMonitor& loads, uint64_t journal_limit) {
  const ShardId source = layout.transfer->source;
  const std::optional<LoadSample> sample = loads.find(source, layout.shards.at(source).slots);
  if (!sample) return {};
  const uint64_t needed = sample->load.bytes + std::min(sample->load.bytes, journal_limit);
  for (const std::string& node : map != nullptr ? nodes_needing_space(layout, *map) : std::set<std::string>{""}) {
    const uint64_t free = loads.free_disk_bytes(node).value_or(UINT64_MAX);
    if (lmdb_store::DiskSpace{.free_bytes = free}.allows(lmdb_store::DiskUse::kRequired, needed)) continue;
    return Error{ErrorCode::kFull, "not enough disk space" + (node.empty() ? "" : " on " + node) + ": the " +
                                       (layout.transfer->merges ? "merge" : "split") + " needs " +
                                       std::to_string(needed) + " bytes, and " + std::to_string(free) + " are free"};
  }
  return {};
}

}  // namespace capstan
