#include "server/shard/shard_figures.h"

#include <algorithm>

#include "server/shard/shard.h"

namespace capstan {
namespace {

void measure_keyspace(Figures& figures, lmdb_store::Keyspace& keyspace) {
  figures["request_ids"] = keyspace.slots().keys(kSessionDatabase);
  figures["number_of_cached_scripts"] = keyspace.slots().keys(kScriptDatabase);
  figures["cache_memory_used"] = keyspace.memory().used_bytes();
  figures["dirty_memory_used"] = keyspace.memory().dirty_bytes();
  figures["flushes_in_progress"] = keyspace.flusher().flushing();
  figures["lmdb_row_reads"] = keyspace.rows().store_reads();
  figures["lmdb_preloading_shards"] = keyspace.rows().store().cache().is_preloading();
  figures["lmdb_filtered_shards"] = keyspace.rows().filter().is_complete();
  for (Database database = 0; database < kDatabases; ++database)
    figures["lmdb_unverified_keys"] += keyspace.damage().unverified_keys(database);
  for (const Dot& dot : keyspace.meta().applied())
    figures["rdb_changes_since_last_save"] += dot.number - std::min(dot.number, keyspace.meta().flushed()[dot.log]);
}

// The protocols' state machines count by themselves, because they lie below the server's statistics.
void measure_replication(Figures& figures, const ShardStatus& status) {
  figures["entries_to_replay"] = status.entries_to_replay;

  const QuorumReport& quorums = status.quorums;
  figures["quorum_reads"] = quorums.reads;
  figures["quorum_writes"] = quorums.writes;
  figures["quorum_failures"] = quorums.failures;
  figures["read_repairs"] = quorums.read_repairs;
  figures["recovering_shards"] = quorums.recovering;
  figures["hints"] = quorums.hints;
  figures["hint_bytes"] = quorums.hint_bytes;

  const RepairCounters& repair = status.repair;
  figures["anti_entropy_comparisons"] = repair.comparisons;
  figures["anti_entropy_differing_buckets"] = repair.differing_buckets;
  figures["anti_entropy_unresolved_buckets"] = repair.unresolved_buckets;
  figures["anti_entropy_skipped_keys"] = repair.skipped_keys;
  figures["anti_entropy_bytes"] = repair.comparison_bytes;
  figures["anti_entropy_repaired_keys"] = repair.repaired_keys;
  figures["state_transfers"] = repair.transfers;
  figures["state_transfer_keys"] = repair.transfer_keys;
  figures["state_transfer_bytes"] = repair.transfer_bytes;
}

void measure_feed(Figures& figures, const backup::FeedStats& feed) {
  figures["feed_subscribers"] = feed.subscribers;
  figures["feed_buffer_bytes"] = feed.buffer_bytes;
  figures["feed_loading"] = feed.loading;
  figures["last_backup_time"] = feed.last_backup_ms / 1000;
  figures["archive_enabled"] = feed.archived;
  figures["archive_lag_seconds"] = feed.archive_lag_ms;
  figures["standby"] = feed.standby;
  figures["standby_copying"] = feed.copying;
  figures["standby_lag_seconds"] = feed.standby_lag_ms;
  figures["export_lag_seconds"] = feed.export_lag_ms;
}

}  // namespace

Figures shard_figures(Shard& shard) { return shard_figures(shard, shard.status(), shard.feed_stats()); }

Figures shard_figures(Shard& shard, const ShardStatus& status, const backup::FeedStats& feed) {
  const ShardStats& stats = shard.stats();
  Figures figures = stats.figures;
  figures["lmdb_last_flush_time"] = stats.last_flush_ms / 1000;
  figures["lmdb_last_flush_status"] = stats.last_flush_failed;
  figures["lmdb_file_bytes"] = stats.file_bytes;
  measure_keyspace(figures, shard.keyspace());
  measure_replication(figures, status);
  measure_feed(figures, feed);
  return figures;
}

}  // namespace capstan
