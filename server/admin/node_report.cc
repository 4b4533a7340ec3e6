#include "server/admin/node_report.h"

#include <absl/container/flat_hash_set.h>

#include <algorithm>

#include "base/hash.h"
#include "server/admin/request_ids.h"
#include "server/node/layout_keeper.h"
#include "server/node/load_monitor.h"
#include "server/node/node.h"
#include "server/node/worker/worker_charges.h"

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
  for (Database database = 0; database < kDatabases; ++database)
    report.unverified_keys += keyspace.damage().unverified_keys(database);
  report.scripts = keyspace.slots().keys(kScriptDatabase);
  report.memory_bytes = keyspace.memory().used_bytes();
  report.dirty_bytes = keyspace.memory().dirty_bytes();
  report.rows = keyspace.rows().size();
  for (const Dot& dot : keyspace.meta().applied())
    report.unflushed_records += dot.number - std::min(dot.number, keyspace.meta().flushed()[dot.log]);
  report.conflicts_read = shard.conflicts_read();
  report.stats = shard.stats();
  report.stats.request_ids = keyspace.slots().keys(kSessionDatabase);
  report.stats.request_id_bytes = request_id_bytes(keyspace);
  report.stats.row_reads = keyspace.rows().store_reads();
  report.stats.preloading = keyspace.rows().store().cache().is_preloading() ? 1 : 0;
  report.stats.filtered = keyspace.rows().filter().is_complete() ? 1 : 0;
  report.stats.filter_bytes = keyspace.rows().filter().memory_bytes();
  report.feed = shard.feed_stats();
  report.flushing = keyspace.flusher().flushing();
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

void count(WorkerReport& report, const WorkerCounters& counters) {
  report.commands = counters.commands.get();
  report.connections_received = counters.connections_received.get();
  report.connections_rejected = counters.connections_rejected.get();
  report.net_input_bytes = counters.net_input_bytes.get();
  report.net_output_bytes = counters.net_output_bytes.get();
  report.query_buffer_disconnections = counters.query_buffer_disconnections.get();
  report.output_buffer_disconnections = counters.output_buffer_disconnections.get();
  report.evicted_clients = counters.evicted_clients.get();
  report.error_replies = counters.error_replies.get();
  report.forwarded_commands = counters.forwarded_commands.get();
  report.order_wait_ns = counters.order_wait_ns.get();
  report.turns = counters.turns.get();
  for (const CommandCounters& command : counters.by_command) {
    CommandReport one{command.calls.get(), command.nanoseconds.get(), command.rejected.get(), command.failed.get(), {}};
    for (size_t i = 0; i < kLatencyBuckets; ++i) one.latencies[i] = command.latencies[i].get();
    report.by_command.push_back(one);
  }
}

WorkerReport report_worker(Worker& worker) {
  WorkerReport report;
  count(report, worker.stats().counters());
  report.disk_waits = lmdb_store::thread_disk_waits();
  report.waiting_tasks = worker.executor().waiting_tasks();
  report.lua_bytes = worker.host().turn().scripts().lua_bytes();
  report.clients_waiting_for_memory = worker.clients().shares().waiting_clients();
  report.writes_parked = worker.executor().writes_parked();
  worker.clients().for_each([&report](Connection& connection) {
    report.largest_input_bytes = std::max<uint64_t>(report.largest_input_bytes, connection.input_bytes());
    report.blocked_clients += connection.session.blocked != nullptr || connection.session.has(kPostponed);
    report.pubsub_clients += connection.session.has(kSubscribed);
    report.watching_clients += !connection.session.watched.empty();
    report.largest_output_bytes = std::max<uint64_t>(report.largest_output_bytes, connection.output_bytes());
    report.client_memory_bytes += connection.memory_bytes();
  });
  report.charges = measure_charges(worker, report.client_memory_bytes);
  report.request_limit_bytes = worker.host().request_limit().bytes;
  report.rates = worker.stats().rates();
  report.errors = worker.stats().errors();
  for (const auto& shard : worker.executor().shards()) {
    report.shards.push_back(report_shard(worker.executor(), *shard));
    report.shards.back().on_redirect_port = worker.host().redirector().covers(shard->id());
  }
  for (const DeletedShard& shard : worker.lifecycle().deleted()) {
    report.shards.push_back({.id = shard.id,
                             .status = {.id = shard.id, .quorums = shard.quorums, .repair = shard.repair},
                             .stats = shard.stats});
  }
  report.journal = report_journal(worker.journal());
  report.transactions = report_transactions(worker);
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

size_t count_topics(const NodeReport& report, TopicKind kind) {
  const auto of = [kind](const WorkerReport& worker) -> const TopicReport& {
    return worker.topics[static_cast<size_t>(kind)];
  };
  if (report.size() == 1) return of(report[0]).count;
  absl::flat_hash_set<uint64_t> hashes;
  for (const WorkerReport& worker : report) hashes.insert(of(worker).hashes.begin(), of(worker).hashes.end());
  return hashes.size();
}

std::vector<CommandReport> command_totals(const NodeReport& report) {
  std::vector<CommandReport> totals(command_count());
  for (const WorkerReport& worker : report) {
    for (size_t i = 0; i < worker.by_command.size(); ++i) {
      const CommandReport& one = worker.by_command[i];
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
  for (size_t i = 0; i < topology.members().size(); ++i) {
    if (auto address = client_address(worker, topology.members()[i].node->name, tls_ports))
      topology.set_address(i, std::move(*address));
  }
  return topology;
}

}  // namespace capstan
