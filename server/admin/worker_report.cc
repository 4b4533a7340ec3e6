#include "server/admin/worker_report.h"

#include <algorithm>
#include <filesystem>

#include "base/hash.h"
#include "server/admin/node_figures.h"
#include "server/admin/request_ids.h"
#include "server/client/client_set.h"
#include "server/client/redirector.h"
#include "server/execution/executor.h"
#include "server/feed/standby_store.h"
#include "server/node/node.h"
#include "server/node/worker/worker_charges.h"
#include "server/process/memory_use.h"
#include "server/shard/shard_figures.h"

namespace capstan {
namespace {

void add_key_counts(Worker& worker, Shard& shard, ShardReport& report) {
  lmdb_store::Keyspace& keyspace = shard.keyspace();
  report.databases = shard.database_map(Level::kLocal);
  for (Database number = 0; number < kUserDatabases; ++number) {
    const Database database = report.databases.stored(number);
    const auto [first, end] = shard.slots();
    const uint64_t keys = keyspace.slots().keys(database, first, end);
    report.keys[number] = keys - std::min(keys, keyspace.damage().unverified_keys(database));
    report.keys_with_expiring_fields[number] =
        std::min(keyspace.slots().keys_with_expiring_fields(database), report.keys[number]);
    report.expiring_keys[number] = std::min(keyspace.slots().expiring(database, first, end), report.keys[number]);
  }
  report.on_redirect_port = worker.host().redirector().covers(shard.id());
}

void add_replica_health(Shard& shard, ShardReport& report) {
  lmdb_store::Keyspace& keyspace = shard.keyspace();
  report.control = shard.feed_control();
  report.imports = backup::applied_imports(keyspace, wall_ms());
  report.scripts = keyspace.slots().keys(kScriptDatabase);
  report.is_out_of_memory = shard.is_out_of_memory();
  report.lacks_min_replicas = shard.lacks_min_replicas();
  report.lacks_credit = keyspace.credit().is_bottleneck();
}

void add_shard_report(Worker& worker, Shard& shard, ReportParts parts, WorkerReport& all) {
  lmdb_store::Keyspace& keyspace = shard.keyspace();
  const ShardStatus& status = all.statuses.emplace_back(worker.executor().shards().status(shard));
  ShardReport& report = all.shards.emplace_back();
  report.id = shard.id();
  report.leads = status.leads;
  report.has_replica = shard.replica().exists();
  report.is_in_use = worker.slot_table().contains(shard.id()) && (report.has_replica || !worker.settings().cluster);
  report.stats = shard.stats();
  report.feed = shard.feed_stats();
  report.memory_bytes = keyspace.memory().used_bytes();
  report.dirty_bytes = keyspace.memory().dirty_bytes();
  report.rows = keyspace.rows().size();
  report.conflicts_read = shard.conflicts_read();
  if (parts.keys) {
    add_key_counts(worker, shard, report);
    all.figures["request_id_bytes"] += request_id_bytes(keyspace);
  }
  if (parts.health && report.is_in_use) add_replica_health(shard, report);
  all.figures.add(shard_figures(shard, status, report.feed));
}

JournalReport report_journal(const lmdb_store::Journal& journal) {
  return {journal.written(), journal.synced(),       journal.bytes_in_use(),
          journal.room(),    journal.last_sync_ns(), journal.full()};
}

TopicReport report_topics(Worker& worker, TopicKind kind) {
  TopicReport report;
  report.count = worker.pubsub().subscriptions().count(kind);
  if (worker.node().workers() == 1) return report;
  report.hashes.reserve(report.count);
  worker.pubsub().subscriptions().for_each_topic(
      kind, [&](const Topic& topic) { report.hashes.push_back(hash64(topic.name)); });
  return report;
}

void measure_connection(Figures& figures, Connection& connection) {
  const Session& session = connection.session;
  uint64_t& largest_input = figures["client_recent_max_input_buffer"];
  uint64_t& largest_output = figures["client_recent_max_output_buffer"];
  largest_input = std::max<uint64_t>(largest_input, connection.input_bytes());
  largest_output = std::max<uint64_t>(largest_output, connection.output_bytes());
  figures["blocked_clients"] += session.blocked != nullptr || session.has(kPostponed);
  figures["pubsub_clients"] += session.has(kSubscribed);
  figures["watching_clients"] += !session.watched.empty();
  figures["mem_clients_normal"] += connection.memory_bytes();
}

void add_client_state(Worker& worker, WorkerReport& report) {
  Figures& figures = report.figures;
  worker.clients().for_each([&figures](Connection& connection) { measure_connection(figures, connection); });
  report.charges = measure_charges(worker, figures["mem_clients_normal"]);
  figures["charged_memory"] = report.charges.total();
  report.request_limit_bytes = worker.host().request_limit().bytes;
  report.errors = worker.stats().errors();
  for (size_t kind = 0; kind < kTopicKinds; ++kind) {
    report.topics[kind] = report_topics(worker, static_cast<TopicKind>(kind));
  }
}

// The server keeps its files open, and so would go on writing to deleted ones.
bool is_file_deleted(const Worker& worker, const std::string& path) {
  std::error_code error;
  return !std::filesystem::exists(worker.settings().directory + '/' + path, error) && !error;
}

WorkerTroubles find_troubles(Worker& worker, const std::vector<ShardReport>& shards) {
  constexpr int64_t kOverloadLastsMs = 10'000;
  WorkerTroubles troubles{.is_disk_full = worker.journal().full(),
                          .is_in_reserve = worker.journal().space().in_reserve,
                          .is_overloaded = worker.stats().last_overload_ms() > monotonic_ms() - kOverloadLastsMs,
                          .is_paused = (worker.host().flags() & (kPausedWrites | kPausedAll)) != 0,
                          .lacks_files = is_file_deleted(worker, "journal")};
  for (const ShardReport& shard : shards) {
    troubles.is_disk_full |= shard.stats.last_flush_failed;
    if (shard.is_in_use)
      troubles.lacks_files |= is_file_deleted(worker, "shards/" + std::to_string(shard.id) + "/data.mdb");
  }
  return troubles;
}

}  // namespace

ReportParts& ReportParts::operator|=(const ReportParts& other) {
  clients |= other.clients;
  keys |= other.keys;
  commands |= other.commands;
  transactions |= other.transactions;
  disk |= other.disk;
  health |= other.health;
  memory |= other.memory;
  return *this;
}

WorkerTroubles& WorkerTroubles::operator|=(const WorkerTroubles& other) {
  is_disk_full |= other.is_disk_full;
  is_in_reserve |= other.is_in_reserve;
  is_overloaded |= other.is_overloaded;
  is_paused |= other.is_paused;
  lacks_files |= other.lacks_files;
  return *this;
}

WorkerReport report_worker(Worker& worker, ReportParts parts) {
  WorkerReport report{.figures = worker_figures(worker),
                      .journal = report_journal(worker.journal()),
                      .allocated_bytes = thread_allocated_bytes()};
  if (parts.clients) add_client_state(worker, report);
  for (const auto& shard : worker.executor().shards()) add_shard_report(worker, *shard, parts, report);
  if (parts.commands) report.by_command = worker.stats().by_command();
  if (parts.transactions) report.transactions = list_transactions(worker);
  if (parts.health) report.troubles = find_troubles(worker, report.shards);
  return report;
}

}  // namespace capstan
