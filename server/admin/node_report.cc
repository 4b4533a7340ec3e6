#include "server/admin/node_report.h"

#include <absl/container/flat_hash_set.h>

#include <cstdlib>
#include <filesystem>
#include <memory>
#include <optional>

#include "base/check.h"
#include "base/text_file.h"
#include "lmdb-store/io/disk.h"
#include "lmdb-store/io/sync_timer.h"
#include "server/acl/user.h"
#include "server/admin/every_worker.h"
#include "server/admin/node_figures.h"
#include "server/client/access_control.h"
#include "server/node/layout_keeper.h"
#include "server/node/load_monitor.h"
#include "server/node/membership/membership.h"
#include "server/node/node.h"
#include "server/process/platform.h"

namespace capstan {
namespace {

// Moves one list of all workers into a single one, in worker order.
template <typename Item>
std::vector<Item> take_from_workers(std::vector<WorkerReport>& workers, std::vector<Item> WorkerReport::*list) {
  std::vector<Item> all = std::move(workers[0].*list);
  for (WorkerReport& worker : workers | std::views::drop(1)) std::ranges::move(worker.*list, std::back_inserter(all));
  return all;
}

// The number of different channels or patterns that the connections of the node listen to.
size_t count_topics(const std::vector<WorkerReport>& workers, TopicKind kind) {
  const auto of = [kind](const WorkerReport& worker) -> const TopicReport& {
    return worker.topics[static_cast<size_t>(kind)];
  };
  if (workers.size() == 1) return of(workers[0]).count;
  absl::flat_hash_set<uint64_t> hashes;
  for (const WorkerReport& worker : workers) hashes.insert(of(worker).hashes.begin(), of(worker).hashes.end());
  return hashes.size();
}

void combine_client_state(const std::vector<WorkerReport>& workers, NodeReport& report) {
  for (const WorkerReport& worker : workers) {
    report.charges += worker.charges;
    for (const auto& [code, count] : worker.errors) report.errors[code] += count;
  }
  report.request_limit_bytes = workers[0].request_limit_bytes;
  report.figures["pubsub_channels"] = count_topics(workers, TopicKind::kChannel);
  report.figures["pubsub_patterns"] = count_topics(workers, TopicKind::kPattern);
  report.figures["pubsubshard_channels"] = count_topics(workers, TopicKind::kShardChannel);
}

std::vector<CommandCounters> command_totals(const std::vector<WorkerReport>& workers) {
  std::vector<CommandCounters> totals(command_count());
  for (const WorkerReport& worker : workers) {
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

DiskReport measure_volume(const Settings& settings) {
  DiskReport disk{.slowest_sync_ms = lmdb_store::SyncTimer::slowest_ms()};
  std::error_code error;
  if (const auto space = std::filesystem::space(settings.directory, error); !error) {
    disk.used_bytes = space.capacity - space.free;
    disk.free_bytes = space.available;
    disk.is_space_known = true;
  }
  return disk;
}

void add_peer_health(Node& node, NodeReport& report) {
  report.map = node.peers()->membership().agent().map();
  report.clock_leads = node.layouts().loads().clock_leads();
  report.nodes_with_other_policies = node.peers()->compatibility().nodes_with_other_policies();
  const cluster::PeerLinks& links = node.peers()->links();
  for (const cluster::Node& peer : links.nodes().all) {
    if (const std::string_view why = links.refusal_of(peer.name); !why.empty()) report.refusals[peer.name] = why;
  }
  report.awaited_for_secret = links.awaited_for_secret();
  report.secret_error = node.peers()->secret_error();
  // The spelling of the current secret with its file's white space is among the older ones.
  report.has_previous_secret = std::ranges::any_of(links.nodes().older_secrets, [&links](const std::string& secret) {
    return trim_spaces(secret) != links.nodes().secret;
  });
  const auto directory = node.members().snapshot();
  for (const auto& [name, view] : directory->members) {
    if (view.linked && !view.relay.empty()) report.relays[name] = view.relay;
  }
}

// Reads state that belongs to worker 0.
void add_node_health(Worker& worker, NodeReport& report) {
  Node& node = worker.node();
  report.are_reads_queued = current_platform().disk()->pacer.are_reads_queued(monotonic_ns());
  report.transfer = node.layouts().layout().transfer;
  for (const auto& [name, user] : worker.host().access().users()) {
    const bool is_open = user->enabled() && user->nopass();
    if (user->enabled() && user->level() != nullptr) report.login_levels.emplace(name, *user->level());
    report.is_any_user_open |= is_open;
    report.is_default_user_open |= is_open && name == acl::kDefaultUser;
  }
  if (node.peers() != nullptr) add_peer_health(node, report);
}

// Adding up the allocator's statistics costs as much as the rest of INFO, and some clients send INFO on every new
// connection. So a measurement serves for a moment, unless the workers have allocated or freed much since.
MemoryUse recent_memory_use(const std::vector<WorkerReport>& workers) {
  constexpr int64_t kMaxAgeMs = 100;
  constexpr int64_t kMaxChangeBytes = 32 << 10;
  struct Measurement {
    MemoryUse use;
    int64_t at_ms;
    int64_t allocated_bytes;
  };
  thread_local std::optional<Measurement> last;
  int64_t allocated_bytes = 0;
  for (const WorkerReport& worker : workers) allocated_bytes += worker.allocated_bytes;
  const int64_t now_ms = monotonic_ms();
  if (!last || std::abs(now_ms - last->at_ms) >= kMaxAgeMs ||
      std::abs(allocated_bytes - last->allocated_bytes) > kMaxChangeBytes) {
    last = {memory_use(), now_ms, allocated_bytes};
  }
  return last->use;
}

NodeReport report_node(Worker& caller, std::vector<WorkerReport> workers, ReportParts parts, bool tls_ports) {
  const MemoryUse memory = parts.memory ? recent_memory_use(workers) : MemoryUse();
  NodeReport report{.name = own_node_name(caller.settings()),
                    .settings = caller.node().settings(),
                    .topology = topology_of(caller, take_from_workers(workers, &WorkerReport::statuses), tls_ports),
                    .now_ms = caller.now_ms(),
                    .uptime_ms = caller.node().uptime_ms(),
                    .memory = memory,
                    .figures = process_figures(caller, memory),
                    .shards = take_from_workers(workers, &WorkerReport::shards),
                    .transactions = take_from_workers(workers, &WorkerReport::transactions)};
  std::ranges::sort(report.transactions, std::greater(), &TransactionEntry::age_ms);
  for (const WorkerReport& worker : workers) {
    report.figures.add(worker.figures);
    report.journals.push_back(worker.journal);
    report.any_worker |= worker.troubles;
  }
  if (parts.clients) combine_client_state(workers, report);
  if (parts.commands) report.by_command = command_totals(workers);
  if (parts.disk) report.disk = measure_volume(caller.settings());
  if (parts.health) add_node_health(caller, report);
  return report;
}

}  // namespace

void gather_report(Worker& caller, ReportParts parts, std::function<void(const NodeReport&)> done, bool tls_ports) {
  CHECK(!parts.health || caller.index() == 0);
  auto workers = std::make_shared<std::vector<WorkerReport>>(caller.node().workers());
  caller.on_every_worker(
      [workers, parts](Worker& worker) { (*workers)[worker.index()] = report_worker(worker, parts); },
      [workers, parts, tls_ports, done = std::move(done)](Worker& worker) {
        done(report_node(worker, std::move(*workers), parts, tls_ports));
      });
}

void gather_shard_statuses(Worker& caller, const std::function<void(const std::vector<ShardStatus>&)>& done) {
  const auto add = [](Worker& worker, std::vector<ShardStatus>& own) {
    for (const auto& shard : worker.executor().shards()) own.push_back(worker.executor().shards().status(*shard));
  };
  collect_from_workers<std::vector<ShardStatus>>(caller, add, done);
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

std::string own_node_name(const Settings& settings) { return settings.cluster ? settings.cluster->me : "local"; }

}  // namespace capstan
