#include "server/admin/health/facts.h"

#include <filesystem>

#include "base/text_file.h"
#include "lmdb-store/io/disk.h"
#include "lmdb-store/io/sync_timer.h"
#include "server/acl/user.h"
#include "server/admin/node_figures.h"
#include "server/admin/node_report.h"
#include "server/client/access_control.h"
#include "server/execution/executor.h"
#include "server/feed/standby_store.h"
#include "server/node/layout_keeper.h"
#include "server/node/load_monitor.h"
#include "server/node/membership/membership.h"
#include "server/node/node.h"
#include "server/process/memory_use.h"
#include "server/process/platform.h"
#include "server/shard/shard_figures.h"

namespace capstan::health {
namespace {

// The server keeps its files open, and so would go on writing to deleted ones.
bool is_deleted(const Worker& worker, const std::string& path) {
  std::error_code error;
  return !std::filesystem::exists(worker.settings().directory + '/' + path, error) && !error;
}

WorkerFacts worker_facts(Worker& worker) {
  constexpr int64_t kOverloadLastsMs = 10'000;
  WorkerFacts facts{.transactions = list_transactions(worker),
                    .figures = worker_figures(worker),
                    .is_journal_full = worker.journal().full(),
                    .is_disk_full = worker.journal().full(),
                    .is_in_reserve = worker.journal().space().in_reserve,
                    .is_overloaded = worker.stats().last_overload_ms() > monotonic_ms() - kOverloadLastsMs,
                    .is_paused = (worker.host().flags() & (kPausedWrites | kPausedAll)) != 0,
                    .lacks_files = is_deleted(worker, "journal")};
  for (const auto& shard : worker.executor().shards()) {
    const ShardStatus& status = facts.statuses.emplace_back(worker.executor().shards().status(*shard));
    const backup::FeedStats feed = shard->feed_stats();
    facts.figures.add(shard_figures(*shard, status, feed));
    facts.is_disk_full |= shard->stats().last_flush_failed;
    if (!worker.slot_table().contains(shard->id()) || (worker.settings().cluster && !shard->replica().exists()))
      continue;
    facts.lacks_files |= is_deleted(worker, "shards/" + std::to_string(shard->id()) + "/data.mdb");
    facts.replicas.push_back({shard->id(), status.leads, shard->stats(), feed, shard->feed_control(),
                              backup::applied_imports(shard->keyspace(), wall_ms()), shard->is_out_of_memory(),
                              shard->lacks_min_replicas(), shard->keyspace().slots().keys(kScriptDatabase),
                              shard->keyspace().credit().is_bottleneck()});
  }
  return facts;
}

void add_cluster_facts(Node& node, Facts& facts) {
  facts.map = node.peers()->membership().agent().map();
  facts.clock_leads = node.layouts().loads().clock_leads();
  facts.nodes_with_other_policies = node.peers()->compatibility().nodes_with_other_policies();
  const cluster::PeerLinks& links = node.peers()->links();
  for (const cluster::Node& peer : links.nodes().all) {
    if (const std::string_view why = links.refusal_of(peer.name); !why.empty()) facts.refusals[peer.name] = why;
  }
  facts.awaited_for_secret = links.awaited_for_secret();
  facts.secret_error = node.peers()->secret_error();
  // The spelling of the current secret with its file's white space is among the older ones.
  facts.has_previous_secret = std::ranges::any_of(links.nodes().older_secrets, [&links](const std::string& secret) {
    return trim_spaces(secret) != links.nodes().secret;
  });
  const auto directory = node.members().snapshot();
  for (const auto& [name, view] : directory->members) {
    if (view.linked && !view.relay.empty()) facts.relays[name] = view.relay;
  }
}

Facts node_facts(Worker& worker, std::vector<WorkerFacts> workers) {
  Node& node = worker.node();
  std::vector<ShardStatus> statuses;
  std::vector<ReplicaFacts> replicas;
  Figures figures = process_figures(worker, memory_use());
  for (WorkerFacts& each : workers) {
    figures.add(each.figures);
    std::ranges::move(std::exchange(each.statuses, {}), std::back_inserter(statuses));
    std::ranges::move(std::exchange(each.replicas, {}), std::back_inserter(replicas));
  }
  Facts facts{.settings = node.settings(),
              .topology = topology_of(worker, std::move(statuses)),
              .workers = std::move(workers),
              .replicas = std::move(replicas),
              .node = own_name(worker.settings()),
              .now_ms = wall_ms(),
              .uptime_ms = node.uptime_ms(),
              .figures = figures,
              .slowest_sync_ms = lmdb_store::SyncTimer::slowest_ms(),
              .are_reads_queued = current_platform().disk()->pacer.are_reads_queued(monotonic_ns()),
              .transfer = node.layouts().layout().transfer};
  std::error_code error;
  if (const auto disk = std::filesystem::space(worker.settings().directory, error); !error) {
    facts.disk_used_bytes = disk.capacity - disk.free;
    facts.disk_free_bytes = disk.available;
  }
  for (const auto& [name, user] : worker.host().access().users()) {
    const bool is_open = user->enabled() && user->nopass();
    if (user->enabled() && user->level() != nullptr) facts.login_levels.emplace(name, *user->level());
    facts.is_any_user_open |= is_open;
    facts.is_default_user_open |= is_open && name == acl::kDefaultUser;
  }
  if (node.peers() != nullptr) add_cluster_facts(node, facts);
  return facts;
}

}  // namespace

std::string own_name(const Settings& settings) { return settings.cluster ? settings.cluster->me : "local"; }

void gather_facts(Worker& caller, std::function<void(const Facts&)> done) {
  auto parts = std::make_shared<std::vector<WorkerFacts>>(caller.node().workers());
  caller.on_every_worker(
      [parts](Worker& worker) { (*parts)[worker.index()] = worker_facts(worker); },
      [parts, report = std::move(done)](Worker& worker) { report(node_facts(worker, std::move(*parts))); });
}

}  // namespace capstan::health
