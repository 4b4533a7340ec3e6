// The state of a node for INFO, the metrics and MEMORY STATS. Each worker fills its part on its own thread, and the
// caller's worker then combines the parts.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "base/ids.h"
#include "server/admin/topology.h"
#include "server/admin/transaction_report.h"
#include "server/client/pubsub/subscriptions.h"
#include "server/memory/memory_ledger.h"
#include "server/node/worker/worker.h"
#include "server/process/memory_use.h"
#include "server/shard/shard.h"

namespace capstan {

struct ShardReport {
  ShardId id = 0;
  ShardStatus status;
  DatabaseMap databases;
  std::array<uint64_t, kUserDatabases> keys{};           // by the clients' numbers
  std::array<uint64_t, kUserDatabases> expiring_keys{};  // of them, those with a TTL
  std::array<uint64_t, kUserDatabases> keys_with_expiring_fields{};
  uint64_t memory_bytes = 0;
  uint64_t dirty_bytes = 0;
  uint64_t rows = 0;
  bool on_redirect_port = false;  // its keys count there
  uint64_t conflicts_read = 0;
  Shard::Stats stats;
  backup::FeedStats feed;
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

struct WorkerReport {
  Figures figures;  // with those of its shards
  uint64_t request_limit_bytes = 0;
  MemoryCharges charges;
  ErrorCounts errors;
  std::vector<CommandCounters> by_command;
  std::vector<ShardReport> shards;  // also the spare ones
  JournalReport journal;
  std::vector<TransactionEntry> transactions;
  std::array<TopicReport, kTopicKinds> topics;
};

using NodeReport = std::vector<WorkerReport>;  // by worker

// Calls done(report) on the caller's worker, not before this returns.
void gather_report(Worker& caller, std::function<void(Worker&, const NodeReport&)> done);

// The cluster as this node sees it now, given the status of all its shards. Call it on the worker's thread.
Topology topology_of(Worker& worker, std::vector<ShardStatus> shards, bool tls_ports = false);

// By CommandSpec::number.
std::vector<CommandCounters> command_totals(const NodeReport& report);

// The figures of the whole node. Call it on the thread of `caller`.
Figures total_figures(Worker& caller, const NodeReport& report, const MemoryUse& memory);

}  // namespace capstan
