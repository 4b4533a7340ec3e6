#include "simulation/simulation_statistics.h"

#include <spdlog/fmt/fmt.h>

namespace capstan {
namespace {

std::string describe_coverage(ShardId id, const ShardCoverage& shard) {
  std::string text = fmt::format(
      "shard {}: {} records, {} leaders, {} lost replicas, {} rebuilds, {} journal entries replayed\n"
      "  STRONG: {} applied ({} forwarded, {} at a follower, {} through a node without a replica, {} after their "
      "leader), {} unknown, "
      "{} refused; {} waited for elements, {} got some\n",
      id, shard.records, shard.leaders, shard.lost_replicas, shard.rebuilds, shard.replayed, shard.applied,
      shard.forwarded, shard.at_follower, shard.without_replica, shard.late, shard.unknown, shard.refused,
      shard.blocked, shard.served);
  if (shard.written > 0) {
    text += fmt::format(
        "  weak: {} records, {} whose cause was lost, {} writers retired; {} quorum writes, {} hinted, {} blind; "
        "{} quorum reads; reads had to return a write {} times\n",
        shard.written, shard.orphans, shard.retired, shard.quorum_writes, shard.hinted_writes, shard.blind_writes,
        shard.quorum_reads, shard.required);
  }
  if (shard.crashes_in_moves > 0) text += fmt::format("  {} crashes of moving replicas\n", shard.crashes_in_moves);
  return text;
}

}  // namespace

std::string SimulationStatistics::describe() const {
  std::string text = fmt::format(
      "{} loop iterations, {} crashes ({} with loss of power), {} lost disks, {} changes of the map; trace {:016x}\n",
      turns, crashes, power_losses, lost_disks, map_changes, trace);
  if (shards.size() > 1) {
    text += fmt::format("across shards: {} commands gathered, {} partly failed; CROSSSLOT for {} commands, {} MULTIs\n",
                        gathered, partly_failed, refused_commands, refused_transactions);
  }
  for (const auto& [id, shard] : shards) text += describe_coverage(id, shard);
  return text;
}

}  // namespace capstan
