#include "server/node/worker/shard_options.h"

#include <algorithm>

#include "server/config/memory_plan.h"
#include "server/replication/raft/replica.h"

namespace capstan {
namespace {

// A shard without slots serves no commands. These limits bound the memory that a split adds.
constexpr uint64_t kSpareCacheBytes = 16 << 20;
constexpr uint64_t kSpareDirtyBytes = 8 << 20;
constexpr uint64_t kSpareLogBytes = 8 << 20;

// How many replicas this node has. An estimate, because the placement is not known when the shards open.
uint64_t held_shards(const Settings& settings, uint32_t shards) {
  if (!settings.cluster) return shards;
  uint64_t nodes = 0;
  for (const cluster::Node& node : settings.cluster->all) nodes += !node.removed;
  const uint64_t replicas = std::min<uint64_t>(settings.cluster->replicas, nodes);
  return std::max<uint64_t>((shards * replicas + nodes - 1) / nodes, 1);
}

// A setting of 0 leaves the keyspace's own default.
void set_memory_options(lmdb_store::Keyspace::Options& options, const Settings& settings, uint64_t held) {
  constexpr uint64_t kPageBytes = 4096;
  constexpr uint64_t kMinBatchPages = 256;
  if (settings.cache_memory != 0) {
    options.cache_bytes = settings.cache_memory / held;
    // The shards together keep the pages of one and a half transactions.
    const uint64_t batch_bytes = std::min(plan_memory(settings).flushes / 3 * 2, settings.cache_memory / 8);
    options.batch_pages = std::max(batch_bytes / kPageBytes, kMinBatchPages);
  }
  if (settings.dirty_memory != 0) options.dirty_bytes = settings.dirty_memory / held;
  if (settings.machine_memory != 0) options.inline_read_bytes = settings.machine_memory / 2 / held;
}

// Returns nullopt on a single node.
std::optional<Shard::GroupOptions> group_options(const Settings& settings, const SlotTable& table, ShardId id) {
  if (!settings.cluster) return std::nullopt;
  const uint64_t shards = table.size();
  constexpr uint64_t kMinLogBytes = uint64_t{1} << 20;
  constexpr consensus::Time kBatchDelay = consensus::kMillisecond;
  Shard::GroupOptions options;
  options.consensus.heartbeat = settings.heartbeat_ms * consensus::kMillisecond;
  options.consensus.election_timeout_min = settings.election_timeout_ms * consensus::kMillisecond;
  options.consensus.election_timeout_max = 2 * options.consensus.election_timeout_min;
  options.consensus.stall_timeout = settings.stall_timeout_ms * consensus::kMillisecond;
  options.consensus.batch_delay = kBatchDelay;
  options.consensus.lease = settings.lease_reads ? settings.lease_ms * consensus::kMillisecond : 0;
  const MemoryPlan plan = plan_memory(settings);
  uint64_t& in_flight = options.consensus.max_bytes_in_flight;
  in_flight = std::clamp(plan.links / 2 / shards, kMinLogBytes / 4, in_flight);
  options.log_bytes = std::max(plan.logs / MemoryPlan::kLogParts / shards, kMinLogBytes);
  if (!table.contains(id)) options.log_bytes = std::min(options.log_bytes, kSpareLogBytes);
  options.pinned_bytes = std::max(settings.journal_limit / 2, 2 * shards * JournalRepeats::kMostBytes);
  options.backlog_limit = settings.backlog_limit / shards;
  options.renewal_timeout_ms = settings.renewal_timeout_ms;
  options.adopts_single_node = settings.cluster->all.size() == 1 && settings.cluster->seeds.empty();
  options.max_clock_skew_ms = settings.max_clock_skew_ms;
  return options;
}

lmdb_store::Keyspace::Options memory_options(const Settings& settings, const SlotTable& table, ShardId id) {
  lmdb_store::Keyspace::Options options;
  set_memory_options(options, settings, held_shards(settings, table.size()));
  if (table.contains(id)) return options;
  options.cache_bytes = std::min(options.cache_bytes, kSpareCacheBytes);
  options.dirty_bytes = std::min(options.dirty_bytes, kSpareDirtyBytes);
  return options;
}

}  // namespace

Shard::Options shard_options(const Settings& settings, const SlotTable& table, ShardId id) {
  Shard::Options options;
  options.journal_limit = settings.journal_limit;
  options.shards_on_disk = held_shards(settings, table.size());
  options.shards_per_journal = (options.shards_on_disk + settings.io_threads - 1) / settings.io_threads;
  options.tail_may_be_lost = settings.append_fsync != Fsync::kAlways;
  options.group = group_options(settings, table, id);
  options.keyspace = memory_options(settings, table, id);
  return options;
}

}  // namespace capstan
