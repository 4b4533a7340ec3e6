// The state of a node, for INFO, the metrics, the health checks and other reports. Each worker reports its share on its
// own thread (worker_report.h). The caller's worker then combines the shares, and adds the state of the process.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <ranges>
#include <string>
#include <vector>

#include "cluster/map/cluster_map.h"
#include "server/admin/topology.h"
#include "server/admin/worker_report.h"
#include "server/config/settings.h"
#include "server/process/memory_use.h"

namespace capstan {

// The volume of the data directory.
struct DiskReport {
  // As df shows them.
  uint64_t used_bytes = 0;
  uint64_t free_bytes = 0;
  bool is_space_known = false;
  int64_t slowest_sync_ms = 0;

  uint64_t size_bytes() const { return used_bytes + free_bytes; }
};

struct NodeReport {
  std::string name;
  SettingsSnapshot settings;
  Topology topology;
  int64_t now_ms = 0;  // wall clock
  int64_t uptime_ms = 0;
  MemoryUse memory;  // ReportParts::memory
  Figures figures;
  std::vector<ShardReport> shards;      // in the order of their workers; also the spare ones
  std::vector<JournalReport> journals;  // by worker

  // --- ReportParts::clients
  MemoryCharges charges;
  uint64_t request_limit_bytes = 0;  // of worker 0
  ErrorCounts errors;

  std::vector<CommandCounters> by_command;     // ReportParts::commands; by CommandSpec::number
  std::vector<TransactionEntry> transactions;  // ReportParts::transactions; oldest first
  DiskReport disk;                             // ReportParts::disk

  // --- ReportParts::health
  WorkerTroubles any_worker;
  bool are_reads_queued = false;
  std::optional<cluster::SlotTransfer> transfer;
  bool is_default_user_open = false;  // it is enabled, and needs no password
  bool is_any_user_open = false;
  std::map<std::string, BasicConsistency> login_levels;  // by enabled user

  // --- ReportParts::health, in a cluster
  cluster::MapSnapshot map;                     // nullptr before the bootstrap
  std::map<std::string, std::string> relays;    // by the node at the far end
  std::map<std::string, std::string> refusals;  // by node: why its handshakes fail
  std::map<std::string, int64_t> clock_leads;   // by node: the milliseconds that its clock is ahead, at least
  std::string nodes_with_other_policies;
  std::vector<std::string> awaited_for_secret;  // the nodes that keep a replaced cluster secret valid
  std::string secret_error;                     // of the last reload
  bool has_previous_secret = false;

  auto replicas() const { return shards | std::views::filter(&ShardReport::is_in_use); }
  bool has_full_journal() const { return std::ranges::any_of(journals, &JournalReport::full); }
};

// Calls `done` on the caller's worker, not before this returns. The report's topology refers to that worker's settings,
// so it is valid only during the call. With `tls_ports`, the topology lists the nodes' TLS ports.
void gather_report(Worker& caller, ReportParts parts, std::function<void(const NodeReport&)> done,
                   bool tls_ports = false);

// Calls `done` on the caller's worker, with the status of all this node's shards.
void gather_shard_statuses(Worker& caller, const std::function<void(const std::vector<ShardStatus>&)>& done);

// The cluster as this node sees it now, given the status of all its shards. Call it on the worker's thread.
Topology topology_of(Worker& worker, std::vector<ShardStatus> shards, bool tls_ports = false);

// A single node is called "local".
std::string own_node_name(const Settings& settings);

}  // namespace capstan
