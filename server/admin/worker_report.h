// One worker's share of a NodeReport (node_report.h). It consists of copies, so any thread may read it.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "base/ids.h"
#include "formats/rdb/import_state.h"
#include "server/admin/transaction_report.h"
#include "server/client/pubsub/subscriptions.h"
#include "server/feed/feed_control.h"
#include "server/feed/feed_stats.h"
#include "server/memory/memory_ledger.h"
#include "server/node/worker/worker.h"
#include "server/shard/shard.h"

namespace capstan {

// The costly parts of a report. The fields and figures of a part that the caller leaves out are zero or empty.
struct ReportParts {
  bool clients = false;       // visits every connection and subscription
  bool keys = false;          // counts the keys of every database, and reads a sample of the request IDs
  bool commands = false;      // copies the counters of every command
  bool transactions = false;  // describes every transaction
  bool disk = false;          // asks the file system for its free space
  bool health = false;        // looks up files, imports, users and peers; only worker 0 may ask for it
  bool memory = false;        // makes the allocator add up its statistics

  ReportParts& operator|=(const ReportParts& other);
};

// The shard's status is in the report's Topology.
struct ShardReport {
  ShardId id = 0;
  bool leads = false;
  bool has_replica = false;  // in a Raft group
  bool is_in_use = false;    // the shard has slots, and this node stores its data
  ShardStats stats;
  backup::FeedStats feed;
  uint64_t memory_bytes = 0;
  uint64_t dirty_bytes = 0;
  uint64_t rows = 0;
  uint64_t conflicts_read = 0;

  // --- ReportParts::keys
  DatabaseMap databases;
  std::array<uint64_t, kUserDatabases> keys{};           // by the clients' numbers
  std::array<uint64_t, kUserDatabases> expiring_keys{};  // of them, those with a TTL
  std::array<uint64_t, kUserDatabases> keys_with_expiring_fields{};
  bool on_redirect_port = false;  // its keys count there

  // --- ReportParts::health, if is_in_use
  backup::FeedControl control;
  std::vector<rdb::UnfinishedImport> imports;
  uint64_t scripts = 0;
  bool is_out_of_memory = false;
  bool lacks_min_replicas = false;
  bool lacks_credit = false;  // see WriteCredit::is_bottleneck()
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

struct WorkerTroubles {
  bool is_disk_full = false;  // the journal is full, or a flush has failed
  bool is_in_reserve = false;
  bool is_overloaded = false;
  bool is_paused = false;
  bool lacks_files = false;

  WorkerTroubles& operator|=(const WorkerTroubles& other);
};

struct WorkerReport {
  Figures figures;                  // with those of its shards
  std::vector<ShardReport> shards;  // also the spare ones
  std::vector<ShardStatus> statuses;
  JournalReport journal;
  int64_t allocated_bytes = 0;  // thread_allocated_bytes()

  // --- ReportParts::clients
  MemoryCharges charges;
  uint64_t request_limit_bytes = 0;
  ErrorCounts errors;
  std::array<TopicReport, kTopicKinds> topics;

  std::vector<CommandCounters> by_command;     // ReportParts::commands
  std::vector<TransactionEntry> transactions;  // ReportParts::transactions
  WorkerTroubles troubles;                     // ReportParts::health
};

// Call it on the worker's thread.
WorkerReport report_worker(Worker& worker, ReportParts parts);

}  // namespace capstan
