// What INFO and MEMORY STATS tell, gathered from every worker by message: each worker fills its own part on its own
// thread, then one of them adds them up.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "base/ids.h"
#include "server/admin/topology.h"
#include "server/admin/transaction_report.h"
#include "server/memory/memory_ledger.h"
#include "server/node/worker/worker.h"

namespace capstan {

struct ShardReport {
  ShardId id = 0;
  ShardStatus status;
  DatabaseMap databases;
  std::array<uint64_t, kUserDatabases> keys{};           // by the clients' numbers
  std::array<uint64_t, kUserDatabases> expiring_keys{};  // of them, those with a TTL
  std::array<uint64_t, kUserDatabases> keys_with_expiring_fields{};
  uint64_t unverified_keys = 0;
  uint64_t scripts = 0;
  uint64_t memory_bytes = 0;
  uint64_t dirty_bytes = 0;
  uint64_t rows = 0;
  uint64_t unflushed_records = 0;
  bool on_redirect_port = false;  // its keys count there
  uint64_t conflicts_read = 0;
  Shard::Stats stats;
  backup::FeedStats feed;
  bool flushing = false;
  bool has_replica = false;
};

struct JournalReport {
  uint64_t written = 0;
  uint64_t synced = 0;
  uint64_t bytes_in_use = 0;
  uint64_t room = 0;
  int64_t last_sync_ns = 0;
  bool full = false;
};

// What the worker's connections listen to, of one kind.
struct TopicReport {
  size_t count = 0;
  std::vector<uint64_t> hashes;  // of their names; only where there are several workers, which may have the same ones
};

struct CommandReport {
  uint64_t calls = 0;
  uint64_t nanoseconds = 0;
  uint64_t rejected = 0;
  uint64_t failed = 0;
  std::array<uint64_t, kLatencyBuckets> latencies{};
};

struct WorkerReport {
  uint64_t commands = 0;
  uint64_t connections_received = 0;
  uint64_t connections_rejected = 0;
  uint64_t net_input_bytes = 0;
  uint64_t net_output_bytes = 0;
  uint64_t query_buffer_disconnections = 0;
  uint64_t output_buffer_disconnections = 0;
  uint64_t evicted_clients = 0;
  uint64_t error_replies = 0;
  uint64_t forwarded_commands = 0;
  uint64_t order_wait_ns = 0;
  uint64_t turns = 0;
  uint64_t disk_waits = 0;
  uint64_t waiting_tasks = 0;
  uint64_t blocked_clients = 0;  // in a blocking command, or postponed
  uint64_t pubsub_clients = 0;
  uint64_t watching_clients = 0;
  bool writes_parked = false;
  uint64_t largest_input_bytes = 0;
  uint64_t lua_bytes = 0;
  uint64_t clients_waiting_for_memory = 0;
  uint64_t request_limit_bytes = 0;
  MemoryCharges charges;
  uint64_t largest_output_bytes = 0;
  uint64_t client_memory_bytes = 0;
  Rates rates;
  ErrorCounts errors;
  std::vector<CommandReport> by_command;
  std::vector<ShardReport> shards;  // also the spare ones, and the counters of deleted ones
  JournalReport journal;
  TransactionReport transactions;
  std::array<TopicReport, kTopicKinds> topics;
};

using NodeReport = std::vector<WorkerReport>;  // by worker

// Calls done(report) on the caller's worker, not before this returns.
void gather_report(Worker& caller, std::function<void(Worker&, const NodeReport&)> done);

// The cluster as this node sees it now, given the status of all its shards. Call it on the worker's thread.
Topology topology_of(Worker& worker, std::vector<ShardStatus> shards, bool tls_ports = false);

// By command_number().
std::vector<CommandReport> command_totals(const NodeReport& report);

// How many different ones all connections of the node listen to.
size_t count_topics(const NodeReport& report, TopicKind kind);

// The sum of one figure over all workers.
template <typename T>
uint64_t total(const NodeReport& report, T WorkerReport::*figure) {
  uint64_t sum = 0;
  for (const WorkerReport& worker : report) sum += static_cast<uint64_t>(worker.*figure);
  return sum;
}

inline uint64_t total(const NodeReport& report, uint64_t TransactionReport::*figure) {
  uint64_t sum = 0;
  for (const WorkerReport& worker : report) sum += worker.transactions.*figure;
  return sum;
}

// The same over all shards.
inline uint64_t total(const NodeReport& report, uint64_t ShardStats::*figure) {
  uint64_t sum = 0;
  for (const WorkerReport& worker : report) {
    for (const ShardReport& shard : worker.shards) sum += shard.stats.*figure;
  }
  return sum;
}

}  // namespace capstan
