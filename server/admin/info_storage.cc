// INFO about data and durability.
#include <algorithm>
#include <array>

#include "server/admin/info_sections.h"
#include "server/node/node.h"

namespace capstan {

// What Redis calls a save is a flush here; its append-only file is the journal.
void write_persistence(InfoText& text, const InfoContext& context) {
  const Figures& figures = context.report.figures;
  const bool failed = figures["lmdb_last_flush_status"] != 0;
  text.zeros({"loading", "async_loading", "current_cow_peak", "current_cow_size", "current_cow_size_age",
              "current_fork_perc", "rdb_last_cow_size", "aof_last_cow_size", "module_fork_in_progress",
              "module_fork_last_cow_size"});
  text.figure(figures, "rdb_changes_since_last_save");
  text.field("rdb_bgsave_in_progress", context.node.saving() ? 1 : 0);
  text.field("rdb_last_save_time", context.node.last_save_ms() / 1000);
  text.field("rdb_last_bgsave_status", failed ? "err" : "ok");
  text.field("rdb_last_bgsave_time_sec", -1);
  text.field("rdb_current_bgsave_time_sec", -1);
  text.field("rdb_saves", figures["lmdb_flushes"]);
  text.figure(figures, "flushes_in_progress");
  text.figure(figures, "entries_to_replay");
  text.field("aof_enabled", 1);
  text.field("aof_rewrite_in_progress", context.node.rewriting() ? 1 : 0);
  text.field("aof_rewrites", context.node.rewrites());
  text.field("aof_rewrite_scheduled", 0);
  text.field("aof_last_rewrite_time_sec", -1);
  text.field("aof_current_rewrite_time_sec", -1);
  text.field("aof_last_bgrewrite_status", failed ? "err" : "ok");
  text.field("aof_last_write_status", "ok");  // a write that fails stops the server
  uint64_t unsynced = 0;
  for (const JournalReport& journal : context.report.journals) {
    unsynced += journal.written - std::min(journal.synced, journal.written);
  }
  text.figure(figures, "aof_current_size");
  text.field("aof_pending_bio_fsync", unsynced > 0 ? 1 : 0);
}

void write_journal(InfoText& text, const InfoContext& context) {
  for (size_t worker = 0; worker < context.report.journals.size(); ++worker) {
    const JournalReport& journal = context.report.journals[worker];
    text.field("journal" + std::to_string(worker),
               "written=" + std::to_string(journal.written) + ",synced=" + std::to_string(journal.synced) +
                   ",bytes_in_use=" + std::to_string(journal.bytes_in_use) + ",room=" + std::to_string(journal.room) +
                   ",last_fdatasync_usec=" + std::to_string(journal.last_sync_ns / 1000) +
                   ",disk_full=" + std::to_string(journal.full));
  }
}

void write_backup(InfoText& text, const InfoContext& context) {
  text.figures(context.report.figures, Figure::kBackup);
  DatabaseMap databases;
  for (const ShardReport& shard : context.report.shards) {
    if (databases.is_identity() && context.report.topology.slot_table().contains(shard.id)) databases = shard.databases;
  }
  if (!databases.is_identity()) text.field("stored_dbs", databases.list());
}

void write_shards(InfoText& text, const InfoContext& context) {
  text.field("shards", context.report.topology.slot_table().size());
  for (const ShardReport& shard : context.report.shards) {
    if (!context.report.topology.slot_table().contains(shard.id)) continue;
    uint64_t keys = 0;
    for (const uint64_t in_database : shard.keys) keys += in_database;
    text.field("shard" + std::to_string(shard.id),
               "worker=" + std::to_string(context.node.owner(shard.id).index()) + ",keys=" + std::to_string(keys) +
                   ",rows_in_memory=" + std::to_string(shard.rows) + ",memory=" + std::to_string(shard.memory_bytes) +
                   ",dirty=" + std::to_string(shard.dirty_bytes) + ",records=" + std::to_string(shard.stats.records) +
                   ",flushes=" + std::to_string(shard.stats.figures["lmdb_flushes"]));
  }
}

void write_keyspace(InfoText& text, const InfoContext& context) {
  std::array<uint64_t, kUserDatabases> keys{};
  std::array<uint64_t, kUserDatabases> expiring{};
  std::array<uint64_t, kUserDatabases> with_expiring_fields{};
  for (const ShardReport& shard : context.report.shards) {
    if (context.client.listener == ListenerKind::kRedirect && !shard.on_redirect_port) continue;
    for (size_t i = 0; i < kUserDatabases; ++i) {
      keys[i] += shard.keys[i];
      expiring[i] += shard.expiring_keys[i];
      with_expiring_fields[i] += shard.keys_with_expiring_fields[i];
    }
  }
  for (size_t i = 0; i < kUserDatabases; ++i) {
    if (keys[i] == 0) continue;
    // Redis samples an average TTL; 0 is what it says when it has none.
    text.field("db" + std::to_string(i), "keys=" + std::to_string(keys[i]) + ",expires=" + std::to_string(expiring[i]) +
                                             ",avg_ttl=0,subexpiry=" + std::to_string(with_expiring_fields[i]));
  }
}

}  // namespace capstan
