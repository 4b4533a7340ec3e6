#include "simulation/transaction_simulator.h"

#include <algorithm>

#include "base/hash.h"
#include "server/execution/transactions/transaction_manager.h"
#include "server/shard/transactions/participant.h"
#include "simulation/group_simulator.h"
#include "simulation/simulation_checks.h"
#include "simulation/transaction_checks.h"

namespace capstan {

std::string TransactionStatistics::describe() const {
  const std::pair<const char*, uint64_t> counts[] = {{"committed", clients.committed},
                                                     {"unknown", clients.unknown},
                                                     {"refused", clients.refused},
                                                     {"WATCH passed", clients.watch_passed},
                                                     {"WATCH failed", clients.watch_failed},
                                                     {"retried", clients.retried},
                                                     {"repeated", clients.repeated},
                                                     {"session reads", clients.session_reads},
                                                     {"weak writes", clients.weak_writes},
                                                     {"concurrent", concurrent_weak_writes},
                                                     {"large writes", large_keys.strong_writes},
                                                     {"large weak writes", large_keys.weak_writes},
                                                     {"batches", batches},
                                                     {"restored branches", restored_branches},
                                                     {"kinds of aimed faults", faults.size()},
                                                     {"crashes", cluster.crashes},
                                                     {"loop iterations", cluster.turns}};
  std::string text;
  for (const auto& [name, count] : counts) text += name + (' ' + std::to_string(count)) + ", ";
  return text + "trace " + std::to_string(cluster.trace) + '\n';
}

SimulatedCluster::Options TransactionSimulator::options_of(uint64_t seed) {
  constexpr std::pair<unsigned, uint32_t> kNodesAndShards[] = {{3, 3}, {5, 3}, {4, 4}, {4, 3}};
  SimulatedCluster::Options options = GroupSimulator::options_of(seed);
  std::tie(options.nodes, options.settings.shards) = kNodesAndShards[seed % std::size(kNodesAndShards)];
  options.replicas = 3;
  options.link_delays = 0.002;
  options.small_limits = seed % 5 == 0;
  return options;
}

TransactionSimulator::TransactionSimulator(uint64_t seed, SimulatedCluster::Options options,
                                           std::optional<FaultPlan> plan, TransactionStatistics& statistics)
    : random_(seed),
      random_fault_share_(!plan && seed % 3 == 0 ? 0.2 : 0),
      statistics_(statistics),
      cluster_(random_.next(), std::move(options), *this),
      phase_faults_(random_.next(), cluster_, faults_, std::move(plan), statistics.faults),
      membership_(~seed, cluster_) {
  for (ShardId shard = 0; shard < cluster_.shards(); ++shard) {
    ShardMonitor& monitor = monitors_.emplace_back(shard, cluster_, statistics.cluster.shards[shard]);
    quorum_workloads_.emplace_back(random_.next(), cluster_, monitor.history(), monitor.coverage());
  }
}

// Unanswered requests refer to the workload.
TransactionSimulator::~TransactionSimulator() {
  for (SimulatedNode& node : cluster_.nodes()) cluster_.crash(node);
}

// ---- events

void TransactionSimulator::joined(const SimulatedNode& node, Shard& shard, const Record& record) {
  monitors_[shard.id()].joined(node, shard, record);
  statistics_.concurrent_weak_writes += record.evaluated && !record.evaluated->seen.empty();
}

void TransactionSimulator::turned(const SimulatedNode& node) {
  ++statistics_.cluster.turns;
  for (ShardMonitor& monitor : monitors_) {
    monitor.turned(node);
    for (const auto& [id, branch] : node.process->shard(monitor.id()).participant().table().branches())
      statistics_.restored_branches += branch.opened_ms == 0;
  }
  node.process->for_each_attempt(
      [this](const TransactionAttempt& attempt) { statistics_.batches += attempt.coordinator().header().is_batch; });
  if (injects_faults_) phase_faults_.look_at(cluster_.nodes()[node.index]);
}

// ---- a run

// Of those that are noticed during the run.
std::string TransactionSimulator::violation() const {
  for (const ShardMonitor& monitor : monitors_) {
    if (!monitor.violation().empty()) return monitor.violation();
  }
  return large_keys_ && workload_.violation().empty() ? large_keys_->violation() : workload_.violation();
}

std::string TransactionSimulator::run_with_faults(int milliseconds) {
  constexpr consensus::Time kLongestMoves = 300'000 * consensus::kMillisecond;
  injects_faults_ = true;
  cluster_.set_crash_point([this](SimulatedNode& node) { phase_faults_.look_at(node); });
  const consensus::Time end = cluster_.now() + milliseconds * consensus::kMillisecond;
  while ((cluster_.now() < end || !membership_.done()) && violation().empty()) {
    if (cluster_.now() > end + kLongestMoves) return "the moves do not finish " + cluster_.describe();
    workload_.step();
    if (large_keys_) large_keys_->step();
    membership_.step();
    phase_faults_.step(statistics_.clients.committed);
    if (random_.chance(random_fault_share_)) faults_.step();
    cluster_.step(true);
  }
  injects_faults_ = false;
  return violation();
}

bool TransactionSimulator::has_converged() {
  const auto is_idle = [this](const SimulatedNode& node) {
    return !node.map || (node.map->epoch == cluster_.map()->epoch && !node.process->has_waiting_tasks());
  };
  return std::ranges::all_of(cluster_.nodes(), is_idle) && std::ranges::all_of(monitors_, &ShardMonitor::converged);
}

std::string TransactionSimulator::heal() {
  workload_.finish();
  faults_.end();
  if (!cluster_.step_until([this] { return workload_.finish(); }))
    return "a request gets no result after healing " + cluster_.describe();
  std::string remains;
  if (cluster_.step_until([&] { return (remains = find_transaction_remains(cluster_)).empty() && has_converged(); }))
    return violation();
  return (remains.empty() ? "the nodes do not converge" : remains) + " after healing " + cluster_.describe();
}

std::string TransactionSimulator::check() {
  std::vector<const SimulationHistory*> shards;
  for (ShardMonitor& monitor : monitors_) {
    shards.push_back(&monitor.history());
    if (std::string wrong = check_join(monitor.history(), cluster_); !wrong.empty()) return wrong;
  }
  if (large_keys_) large_keys_->read_all();
  if (!violation().empty()) return violation();
  const FinalValues values = workload_.read_final_values();
  const std::string wrong = check_transactions(workload_.history(), values, cluster_.shards());
  return wrong.empty() ? check_weak_writes(workload_.history(), values, shards, cluster_) : wrong;
}

std::string TransactionSimulator::run(int milliseconds) {
  workload_.set_up();
  std::string wrong = run_with_faults(milliseconds);
  if (wrong.empty()) wrong = heal();
  if (wrong.empty()) wrong = check();
  statistics_.cluster.trace = mix64(statistics_.cluster.trace, cluster_.trace());
  return wrong;
}

}  // namespace capstan
