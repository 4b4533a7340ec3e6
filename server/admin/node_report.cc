#include "server/admin/node_report.h"

#include <absl/container/flat_hash_set.h>

#include <algorithm>

#include "base/hash.h"
#include "server/admin/node_figures.h"
#include "server/admin/request_ids.h"
#include "server/client/client_set.h"
#include "server/client/redirector.h"
#include "server/execution/executor.h"
#include "server/node/layout_keeper.h"
#include "server/node/load_monitor.h"
#include "server/node/node.h"
#include "server/node/worker/worker_charges.h"
#include "server/shard/shard_figures.h"

namespace capstan {
namespace {

ShardReport report_shard(const Executor& executor, Shard& shard) {
  lmdb_store::Keyspace& keyspace = shard.keyspace();
  ShardReport report;
  report.id = shard.id();
  report.status = executor.shards().status(shard);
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
  report.memory_bytes = keyspace.memory().used_bytes();
  report.dirty_bytes = keyspace.memory().dirty_bytes();
  report.rows = keyspace.rows().size();
  report.conflicts_read = shard.conflicts_read();
  report.stats = shard.stats();
  report.feed = shard.feed_stats();
  report.has_replica = shard.replica().exists();
  return report;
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

// The number of different channels or patterns that the connections of the node listen to.
size_t count_topics(const NodeReport& report, TopicKind kind) {
  const auto of = [kind](const WorkerReport& worker) -> const TopicReport& {
    return worker.topics[static_cast<size_t>(kind)];
  };
  if (report.size() == 1) return of(report[0]).count;
  absl::flat_hash_set<uint64_t> hashes;
  for (const WorkerReport& worker : report) hashes.insert(of(worker).hashes.begin(), of(worker).hashes.end());
  return hashes.size();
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

WorkerReport report_worker(Worker& worker) {
  WorkerReport report{.figures = worker_figures(worker)};
  Figures& figures = report.figures;
  worker.clients().for_each([&figures](Connection& connection) { measure_connection(figures, connection); });
  report.charges = measure_charges(worker, figures["mem_clients_normal"]);
  figures["charged_memory"] = report.charges.total();
  report.request_limit_bytes = worker.host().request_limit().bytes;
  report.errors = worker.stats().errors();
  report.by_command = worker.stats().by_command();
  for (const auto& shard : worker.executor().shards()) {
    figures["request_id_bytes"] += request_id_bytes(shard->keyspace());
    ShardReport& of_shard = report.shards.emplace_back(report_shard(worker.executor(), *shard));
    of_shard.on_redirect_port = worker.host().redirector().covers(shard->id());
    figures.add(shard_figures(*shard, of_shard.status, of_shard.feed));
  }
  report.journal = report_journal(worker.journal());
  report.transactions = list_transactions(worker);
  for (size_t kind = 0; kind < kTopicKinds; ++kind) {
    report.topics[kind] = report_topics(worker, static_cast<TopicKind>(kind));
  }
  return report;
}

}  // namespace

void gather_report(Worker& caller, std::function<void(Worker&, const NodeReport&)> done) {
  auto report = std::make_shared<NodeReport>(caller.node().workers());
  caller.on_every_worker([report](Worker& worker) { (*report)[worker.index()] = report_worker(worker); },
                         [report, done = std::move(done)](Worker& worker) { done(worker, *report); });
}

Figures total_figures(Worker& caller, const NodeReport& report, const MemoryUse& memory) {
  Figures figures = process_figures(caller, memory);
  for (const WorkerReport& worker : report) figures.add(worker.figures);
  figures["pubsub_channels"] = count_topics(report, TopicKind::kChannel);
  figures["pubsub_patterns"] = count_topics(report, TopicKind::kPattern);
  figures["pubsubshard_channels"] = count_topics(report, TopicKind::kShardChannel);
  return figures;
}

std::vector<CommandCounters> command_totals(const NodeReport& report) {
  std::vector<CommandCounters> totals(command_count());
  for (const WorkerReport& worker : report) {
    for (size_t i = 0; i < worker.by_command.size(); ++i) {
      const CommandCounters& one = worker.by_command[i];
      totals[i].calls += one.calls;
      totals[i].nanoseconds += one.nanoseconds;
      totals[i].rejected += one.rejected;
      totals[i].failed += one.failed;
      for (size_t bucket = 0; bucket < kLatencyBuckets; ++bucket) totals[i].latencies[bucket] += one.latencies[bucket];
    }
  }
  return totals;
}

Topology topology_of(Worker& worker, std::vector<ShardStatus> shards, bool tls_ports) {
  const auto& nodes = worker.settings().cluster;
  const std::vector<bool> connected = worker.node().peer_states().connections();
  std::vector<bool> dead(connected.size());
  for (unsigned i = 0; i < dead.size(); ++i) dead[i] = worker.node().peer_states().is_dead(i);
  for (ShardStatus& shard : shards) {
    if (const auto sample = worker.node().layouts().loads().find(shard.id, worker.slot_table().slots_of(shard.id)))
      shard.load = sample->load;
  }
  Topology topology(nodes ? &*nodes : nullptr, worker.slot_table(), std::move(shards), connected, dead);
  const auto directory = worker.node().members().snapshot();
  for (size_t i = 0; i < topology.members().size(); ++i) {
    const std::string& name = topology.members()[i].node->name;
    if (auto address = client_address(worker, name, tls_ports)) topology.set_address(i, std::move(*address));
    topology.set_leads_last(i, directory->find(name).announcement.leads_last);
  }
  return topology;
}

}  // namespace capstan
