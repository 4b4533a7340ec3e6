// INFO about data and durability.
#include <algorithm>
#include <array>

#include "lmdb-store/io/disk.h"
#include "server/admin/info_sections.h"
#include "server/node/node.h"
#include "server/process/platform.h"

namespace capstan {
namespace {

template <typename F>
void for_each_shard(const InfoContext& context, F f) {
  for (const WorkerReport& worker : context.report) {
    for (const ShardReport& shard : worker.shards) f(shard);
  }
}

}  // namespace

// What Redis calls a save is a flush here; its append-only file is the journal.
void write_persistence(InfoText& text, const InfoContext& context) {
  uint64_t changes = 0;
  uint64_t flushing = 0;
  uint64_t to_replay = 0;
  uint64_t flushes = 0;
  bool failed = false;
  for_each_shard(context, [&](const ShardReport& shard) {
    changes += shard.unflushed_records;
    to_replay += shard.status.entries_to_replay;
    flushing += shard.flushing;
    flushes += shard.stats.flushes;
    failed |= shard.stats.last_flush_failed;
  });
  text.zeros({"loading", "async_loading", "current_cow_peak", "current_cow_size", "current_cow_size_age",
              "current_fork_perc", "rdb_last_cow_size", "aof_last_cow_size", "module_fork_in_progress",
              "module_fork_last_cow_size"});
  text.field("rdb_changes_since_last_save", changes);
  text.field("rdb_bgsave_in_progress", context.node.saving() ? 1 : 0);
  text.field("rdb_last_save_time", context.node.last_save_ms() / 1000);
  text.field("rdb_last_bgsave_status", failed ? "err" : "ok");
  text.field("rdb_last_bgsave_time_sec", -1);
  text.field("rdb_current_bgsave_time_sec", -1);
  text.field("rdb_saves", flushes);
  text.field("flushes_in_progress", flushing);
  text.field("entries_to_replay", to_replay);
  text.field("aof_enabled", 1);
  text.field("aof_rewrite_in_progress", context.node.rewriting() ? 1 : 0);
  text.field("aof_rewrites", context.node.rewrites());
  text.field("aof_rewrite_scheduled", 0);
  text.field("aof_last_rewrite_time_sec", -1);
  text.field("aof_current_rewrite_time_sec", -1);
  text.field("aof_last_bgrewrite_status", failed ? "err" : "ok");
  text.field("aof_last_write_status", "ok");  // a write that fails stops the server
  uint64_t in_use = 0;
  uint64_t unsynced = 0;
  for (const WorkerReport& worker : context.report) {
    in_use += worker.journal.bytes_in_use;
    unsynced += worker.journal.written - std::min(worker.journal.synced, worker.journal.written);
  }
  text.field("aof_current_size", in_use);
  text.field("aof_pending_bio_fsync", unsynced > 0 ? 1 : 0);
}

void write_journal(InfoText& text, const InfoContext& context) {
  for (size_t worker = 0; worker < context.report.size(); ++worker) {
    const JournalReport& journal = context.report[worker].journal;
    text.field("journal" + std::to_string(worker),
               "written=" + std::to_string(journal.written) + ",synced=" + std::to_string(journal.synced) +
                   ",bytes_in_use=" + std::to_string(journal.bytes_in_use) + ",room=" + std::to_string(journal.room) +
                   ",last_fdatasync_usec=" + std::to_string(journal.last_sync_ns / 1000) +
                   ",disk_full=" + std::to_string(journal.full));
  }
}

void write_lmdb(InfoText& text, const InfoContext& context) {
  uint64_t flushes = 0;
  uint64_t rows = 0;
  int64_t last_ms = 0;
  bool failed = false;
  for_each_shard(context, [&](const ShardReport& shard) {
    flushes += shard.stats.flushes;
    rows += shard.stats.flushed_rows;
    last_ms = std::max(last_ms, shard.stats.last_flush_ms);
    failed |= shard.stats.last_flush_failed;
  });
  text.field("lmdb_flushes", flushes);
  text.field("lmdb_flushed_rows", rows);
  text.field("lmdb_last_flush_time", last_ms / 1000);
  text.field("lmdb_last_flush_status", failed ? "err" : "ok");
  const auto sum = [&](std::string_view name, uint64_t ShardStats::*member) {
    uint64_t total = 0;
    for_each_shard(context, [&](const ShardReport& shard) { total += shard.stats.*member; });
    text.field(name, total);
  };
  sum("bulk_writes_in_progress", &ShardStats::bulk_writes);
  sum("lmdb_file_bytes", &ShardStats::file_bytes);
  uint64_t disk_waits = 0;
  for (const WorkerReport& worker : context.report) disk_waits += worker.disk_waits;
  text.field("worker_disk_waits", disk_waits);
  sum("lmdb_row_reads", &ShardStats::row_reads);
  sum("lmdb_preloading_shards", &ShardStats::preloading);
  sum("lmdb_filtered_shards", &ShardStats::filtered);
  text.field("disk_client_reads", current_platform().disk()->pacer.reads());
  text.field("disk_background_rate", static_cast<uint64_t>(current_platform().disk()->pacer.rate()));
  text.field("disk_flush_speed", static_cast<uint64_t>(current_platform().disk()->pacer.request_speed()));
  sum("lmdb_merges", &ShardStats::merges);
  sum("lmdb_compactions", &ShardStats::compactions);
  sum("lmdb_scrubs", &ShardStats::scrubs);
  sum("lmdb_scrubbed_bytes", &ShardStats::scrubbed_bytes);
  sum("lmdb_salvages", &ShardStats::salvages);
  sum("lmdb_damaged_shards", &ShardStats::damaged);
  sum("lmdb_lost_ranges", &ShardStats::lost_ranges);
  uint64_t unverified = 0;
  for_each_shard(context, [&](const ShardReport& shard) { unverified += shard.unverified_keys; });
  text.field("lmdb_unverified_keys", unverified);
  sum("lmdb_unchecksummed_shards", &ShardStats::unchecksummed);
}

void write_backup(InfoText& text, const InfoContext& context) {
  using backup::FeedStats;
  const auto highest = [&](auto member) {
    uint64_t value = 0;
    for_each_shard(
        context, [&](const ShardReport& shard) { value = std::max(value, static_cast<uint64_t>(shard.feed.*member)); });
    return value;
  };
  const auto seconds = [](uint64_t ms) { return std::to_string(ms / 1000) + "." + std::to_string(ms % 1000 / 100); };
  uint64_t buffer_bytes = 0;
  for_each_shard(context, [&](const ShardReport& shard) { buffer_bytes += shard.feed.buffer_bytes; });
  text.field("feed_subscribers", highest(&FeedStats::subscribers));
  text.field("feed_buffer_bytes", buffer_bytes);
  text.field("feed_loading", highest(&FeedStats::loading));
  text.field("last_backup_time", highest(&FeedStats::last_backup_ms) / 1000);
  text.field("archive_enabled", highest(&FeedStats::archived));
  text.field("archive_lag_seconds", seconds(highest(&FeedStats::archive_lag_ms)));
  text.field("standby", highest(&FeedStats::standby));
  text.field("standby_copying", highest(&FeedStats::copying));
  text.field("standby_lag_seconds", seconds(highest(&FeedStats::standby_lag_ms)));
  text.field("export_lag_seconds", seconds(highest(&FeedStats::export_lag_ms)));
  DatabaseMap databases;
  for_each_shard(context, [&](const ShardReport& shard) {
    if (databases.is_identity() && context.topology.slot_table().contains(shard.id)) databases = shard.databases;
  });
  if (!databases.is_identity()) text.field("stored_dbs", databases.list());
}

void write_shards(InfoText& text, const InfoContext& context) {
  text.field("shards", context.topology.slot_table().size());
  for_each_shard(context, [&](const ShardReport& shard) {
    if (!context.topology.slot_table().contains(shard.id)) return;
    uint64_t keys = 0;
    for (const uint64_t in_database : shard.keys) keys += in_database;
    text.field("shard" + std::to_string(shard.id),
               "worker=" + std::to_string(context.node.owner(shard.id).index()) + ",keys=" + std::to_string(keys) +
                   ",rows_in_memory=" + std::to_string(shard.rows) + ",memory=" + std::to_string(shard.memory_bytes) +
                   ",dirty=" + std::to_string(shard.dirty_bytes) + ",records=" + std::to_string(shard.stats.records) +
                   ",flushes=" + std::to_string(shard.stats.flushes));
  });
}

void write_keyspace(InfoText& text, const InfoContext& context) {
  std::array<uint64_t, kUserDatabases> keys{};
  std::array<uint64_t, kUserDatabases> expiring{};
  std::array<uint64_t, kUserDatabases> with_expiring_fields{};
  for_each_shard(context, [&](const ShardReport& shard) {
    if (context.client.listener == ListenerKind::kRedirect && !shard.on_redirect_port) return;
    for (size_t i = 0; i < kUserDatabases; ++i) {
      keys[i] += shard.keys[i];
      expiring[i] += shard.expiring_keys[i];
      with_expiring_fields[i] += shard.keys_with_expiring_fields[i];
    }
  });
  for (size_t i = 0; i < kUserDatabases; ++i) {
    if (keys[i] == 0) continue;
    // Redis samples an average TTL; 0 is what it says when it has none.
    text.field("db" + std::to_string(i), "keys=" + std::to_string(keys[i]) + ",expires=" + std::to_string(expiring[i]) +
                                             ",avg_ttl=0,subexpiry=" + std::to_string(with_expiring_fields[i]));
  }
}

}  // namespace capstan
