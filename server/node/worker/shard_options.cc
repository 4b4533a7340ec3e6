#include "server/node/worker/shard_options.h"

#include <algorithm>

#include "server/replication/raft/replica.h"

namespace capstan {
namespace {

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
  constexpr uint64_t kMaxBatchBytes = 128 << 20;
  constexpr uint64_t kMinBatchPages = 256;
  if (settings.cache_memory != 0) {
    options.cache_bytes = settings.cache_memory / held;
    options.batch_pages = std::max(std::min(kMaxBatchBytes, settings.cache_memory / 8) / kPageBytes, kMinBatchPages);
  }
  if (settings.dirty_memory != 0) options.dirty_bytes = settings.dirty_memory / held;
  if (settings.machine_memory != 0) options.inline_read_bytes = settings.machine_memory / 2 / held;
}

// Returns nullopt on a single node.
std::optional<Shard::GroupOptions> group_options(const Settings& settings, uint64_t shards) {
  if (!settings.cluster) return std::nullopt;
  constexpr uint64_t kLogBytes = uint64_t{64} << 20;  // of all shards together
  constexpr uint64_t kMinLogBytes = uint64_t{1} << 20;
  constexpr consensus::Time kBatchDelay = consensus::kMillisecond;
  Shard::GroupOptions options;
  options.consensus.heartbeat = settings.heartbeat_ms * consensus::kMillisecond;
  options.consensus.election_timeout_min = settings.election_timeout_ms * consensus::kMillisecond;
  options.consensus.election_timeout_max = 2 * options.consensus.election_timeout_min;
  options.consensus.stall_timeout = settings.stall_timeout_ms * consensus::kMillisecond;
  options.consensus.batch_delay = kBatchDelay;
  options.consensus.lease = settings.lease_reads ? settings.lease_ms * consensus::kMillisecond : 0;
  options.log_bytes = std::max(kLogBytes / shards, kMinLogBytes);
  options.pinned_bytes = std::max(settings.journal_limit / 2, 2 * shards * JournalRepeats::kMostBytes);
  options.backlog_limit = settings.backlog_limit / shards;
  options.adopts_single_node = settings.cluster->all.size() == 1 && settings.cluster->seeds.empty();
  options.max_clock_skew_ms = settings.max_clock_skew_ms;
  return options;
}

}  // namespace

Shard::Options shard_options(const Settings& settings, uint32_t shards) {
  Shard::Options options;
  options.journal_limit = settings.journal_limit;
  options.tail_may_be_lost = settings.append_fsync != Fsync::kAlways;
  options.group = group_options(settings, shards);
  set_memory_options(options.keyspace, settings, held_shards(settings, shards));
  return options;
}

void reconfigure_shard(Shard& shard, const Settings& settings, uint32_t shards) {
  shard.set_tail_may_be_lost(settings.append_fsync != Fsync::kAlways);
  shard.set_backlog_limit(settings.backlog_limit / shards);
  shard.configure_eviction(settings.eviction);
  if (settings.cache_memory == 0) return;
  const uint64_t held = held_shards(settings, shards);
  shard.keyspace().memory().set_limits(settings.cache_memory / held, settings.dirty_memory / held);
}

}  // namespace capstan
