// The state of a node that its health checks and reports look at. Unlike a NodeReport, it is cheap enough to gather
// every second: the cost does not grow with keys, clients or subscriptions.
#pragma once

#include <functional>

#include "cluster/map/cluster_map.h"
#include "formats/rdb/import_state.h"
#include "server/admin/topology.h"
#include "server/admin/transaction_report.h"
#include "server/config/settings.h"
#include "server/feed/feed_control.h"
#include "server/feed/feed_stats.h"
#include "server/shard/shard_state.h"

namespace capstan::health {

struct ReplicaFacts {
  ShardId shard = 0;
  bool leads = false;
  ShardStats stats;
  backup::FeedStats feed;
  backup::FeedControl control;
  std::vector<rdb::UnfinishedImport> imports;
  bool is_out_of_memory = false;
  bool lacks_min_replicas = false;
  uint64_t scripts = 0;
  bool lacks_credit = false;  // see WriteCredit::is_bottleneck()
};

struct WorkerFacts {
  std::vector<ShardStatus> statuses;
  std::vector<ReplicaFacts> replicas;
  std::vector<TransactionEntry> transactions;
  Figures figures;
  bool is_journal_full = false;
  bool is_disk_full = false;  // the journal is full, or a flush has failed
  bool is_in_reserve = false;
  bool is_overloaded = false;
  bool is_paused = false;
  bool lacks_files = false;
};

struct Facts {
  SettingsSnapshot settings;
  Topology topology;
  std::vector<WorkerFacts> workers;
  std::vector<ReplicaFacts> replicas;  // of all workers
  std::string node;
  int64_t now_ms = 0;  // wall clock
  int64_t uptime_ms = 0;
  Figures figures;  // of the whole node, without those that only a NodeReport measures
  // Of the file system, as df shows them.
  uint64_t disk_used_bytes = 0;
  uint64_t disk_free_bytes = 0;
  int64_t slowest_sync_ms = 0;
  bool are_reads_queued = false;
  std::optional<cluster::SlotTransfer> transfer;
  bool is_default_user_open = false;  // it is enabled, and needs no password
  bool is_any_user_open = false;
  std::map<std::string, BasicConsistency> login_levels;  // by enabled user

  // --- in a cluster
  cluster::MapSnapshot map;                     // nullptr before the bootstrap
  std::map<std::string, std::string> relays;    // by the node at the far end
  std::map<std::string, std::string> refusals;  // by node: why its handshakes fail
  std::map<std::string, int64_t> clock_leads;   // by node: the milliseconds that its clock is ahead, at least
  std::string nodes_with_other_policies;
  std::vector<std::string> awaited_for_secret;  // the nodes that keep a replaced cluster secret valid
  std::string secret_error;                     // of the last reload
  bool has_previous_secret = false;
};

// A single node is called "local".
std::string own_name(const Settings& settings);
// On worker 0. Calls `done` there, after it has returned.
void gather_facts(Worker& caller, std::function<void(const Facts&)> done);

}  // namespace capstan::health
