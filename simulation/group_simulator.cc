#include "simulation/group_simulator.h"

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "simulation/simulation_checks.h"

namespace capstan {
namespace {

std::string in_shard(ShardId shard, const std::string& violation) {
  return "shard " + std::to_string(shard) + ": " + violation;
}

}  // namespace

SimulatedCluster::Options GroupSimulator::options_of(uint64_t seed) {
  constexpr std::pair<unsigned, uint32_t> kShapes[] = {{5, 5}, {3, 3}, {5, 3}, {3, 3}, {4, 3}};
  constexpr double kFailureDetection[] = {1, 1, 0.02, 0.001};
  const auto [nodes, replicas] = kShapes[seed % std::size(kShapes)];
  Random random(~seed);
  SimulatedCluster::Options options{nodes, replicas};
  options.failure_detection = kFailureDetection[random.below(std::size(kFailureDetection))];
  options.settings.strong_timeout_ms = 2000;
  options.settings.follower_reads = seed % 3 != 0;
  options.settings.sloppy = random.chance(0.85);
  if (random.chance(0.3)) options.settings.append_fsync = Fsync::kAlways;
  if (random.chance(0.2)) options.settings.hint_limit = 4096;
  if (random.chance(0.75)) options.settings.stall_timeout_ms = 0;  // for more elections
  options.settings.io_threads = 1 + random.chance(0.5);
  return options;
}

SimulatedCluster::Options GroupSimulator::sharded_options_of(uint64_t seed) {
  constexpr std::pair<unsigned, uint32_t> kNodesAndShards[] = {{5, 3}, {4, 2}, {5, 4}, {4, 3}, {6, 3}};
  SimulatedCluster::Options options = options_of(seed);
  std::tie(options.nodes, options.settings.shards) = kNodesAndShards[seed % std::size(kNodesAndShards)];
  options.replicas = 3;
  options.has_transactions = false;
  return options;
}

GroupSimulator::GroupSimulator(uint64_t seed, SimulatedCluster::Options options, bool weak, Statistics& statistics)
    : random_(seed),
      weak_(weak),
      statistics_(statistics),
      source_(random_, options.settings.shards, seed % 2 == 0, weak),
      cluster_(random_.next(), std::move(options), *this),
      membership_(~seed, cluster_) {
  for (ShardId shard = 0; shard < cluster_.shards(); ++shard) {
    ShardMonitor& monitor = monitors_.emplace_back(shard, cluster_, statistics.shards[shard]);
    quorum_workloads_.emplace_back(random_.next(), cluster_, monitor.history(), monitor.coverage());
  }
}

// Unanswered requests refer to the workloads.
GroupSimulator::~GroupSimulator() {
  for (SimulatedNode& node : cluster_.nodes()) cluster_.crash(node);
}

// ---- events

void GroupSimulator::evaluated(const SimulatedNode& node, Shard& shard, uint64_t client, std::string_view reply) {
  strong_.evaluated(node, shard, client, reply);
}

void GroupSimulator::joined(const SimulatedNode& node, Shard& shard, const Record& record) {
  monitors_[shard.id()].joined(node, shard, record);
}

void GroupSimulator::turned(const SimulatedNode& node) {
  ++statistics_.turns;
  for (ShardMonitor& monitor : monitors_) monitor.turned(node);
}

// ---- clients

void GroupSimulator::run_clients() {
  const size_t strong_clients = 4 + 2 * cluster_.shards();
  for (size_t client = strong_.unanswered(); client < strong_clients; ++client) {
    if (random_.chance(strong_rate_)) send_strong();
  }
  if (!weak_) return;
  if (random_.chance(0.05 * cluster_.shards())) send_local();
  for (QuorumWorkload& workload : quorum_workloads_) workload.step();
}

void GroupSimulator::send_strong() {
  const ShardId shard = cluster_.any_shard(random_);
  const SimulatedNode* const node = random_.chance(0.3) ? &cluster_.any_node(random_) : cluster_.any_leader(shard);
  if (node == nullptr || !node->process) return;
  PlannedRequest plan = source_.strong(cluster_, shard, strong_.sent());
  strong_.send(*node, std::move(plan), random_.chance(0.5) ? 50 : -1);
}

void GroupSimulator::send_local() {
  constexpr uint64_t kFirstClient = uint64_t{1} << 29;
  const SimulatedNode& node = cluster_.any_node(random_);
  if (!node.process) return;
  const uint64_t number = ++local_requests_;
  SimulatedRequest request{
      kFirstClient + number, {{.level = Level::kLocal, .timeout_ms = 50}}, source_.local(cluster_, number), true};
  cluster_.enter(node).submit(std::move(request), [](const SimulatedReply& reply) {
    CHECK(reply.bytes.starts_with(':') || reply.refused() || reply.uncertain(), reply.bytes);
  });
}

// ---- a run

bool GroupSimulator::quiet() {
  for (const SimulatedNode& node : cluster_.nodes()) {
    if (!node.map) continue;
    if (!node.process || node.map->epoch != cluster_.map()->epoch) return false;
    if (node.process->unanswered() > 0 || node.process->has_waiting_tasks()) return false;
  }
  return std::all_of(monitors_.begin(), monitors_.end(), [](const auto& monitor) { return monitor.converged(); });
}

// Of those that are noticed during the run.
std::string GroupSimulator::violation() const {
  for (const ShardMonitor& monitor : monitors_) {
    if (!monitor.violation().empty()) return in_shard(monitor.id(), monitor.violation());
  }
  return strong_.violation();
}

std::string GroupSimulator::run_with_faults(int milliseconds) {
  constexpr consensus::Time kLongestMoves = 300'000 * consensus::kMillisecond;
  const auto switches_quorums = [this] {
    return std::ranges::any_of(cluster_.map()->shards,
                               [](const auto& each) { return each.second.has_joint_quorums(); });
  };
  faults_.begin();
  const consensus::Time end = cluster_.now() + milliseconds * consensus::kMillisecond;
  while ((cluster_.now() < end || !membership_.done()) && violation().empty()) {
    if (cluster_.now() > end + kLongestMoves) return "the moves do not finish " + cluster_.describe();
    membership_.step();
    faults_.step();
    if (!cluster_.options().elastic || switches_quorums() || random_.chance(0.3)) run_clients();
    cluster_.step(true);
  }
  statistics_.map_changes += cluster_.map()->epoch - cluster::kFirstEpoch;
  return violation();
}

std::string GroupSimulator::heal() {
  constexpr uint64_t kCommandsPerShard = 20;
  faults_.end();
  const auto serves = [this, before = statistics_.shards] {
    if (strong_.unanswered() == 0) send_strong();
    run_clients();
    return !violation().empty() || std::all_of(monitors_.begin(), monitors_.end(), [&before](ShardMonitor& monitor) {
      return monitor.coverage().applied >= before.at(monitor.id()).applied + kCommandsPerShard;
    });
  };
  if (!cluster_.step_until(serves)) return "a shard serves no commands after healing " + cluster_.describe();
  if (!cluster_.step_until([this] { return !violation().empty() || quiet(); }))
    return "the nodes do not converge after healing " + cluster_.describe();
  return violation();
}

std::string GroupSimulator::check_shards() {
  for (ShardMonitor& monitor : monitors_) {
    const ShardId shard = monitor.id();
    monitor.coverage().retired += cluster_.homes(shard)[0]->member(shard)->retired_writers().size();
    std::string wrong = check_simulation(monitor.history(), cluster_);
    if (wrong.empty()) wrong = quorum_workloads_[shard].check_history();
    if (!wrong.empty()) return in_shard(shard, wrong);
  }
  // These send further commands, so they come last.
  for (ShardId shard = 0; weak_ && shard < cluster_.shards(); ++shard) {
    if (const std::string wrong = quorum_workloads_[shard].check_availability(); !wrong.empty())
      return in_shard(shard, wrong);
  }
  return violation();
}

std::string GroupSimulator::run(int milliseconds) {
  std::string wrong = run_with_faults(milliseconds);
  if (wrong.empty()) wrong = heal();
  if (wrong.empty()) wrong = check_shards();
  statistics_.trace = mix64(statistics_.trace, cluster_.trace());
  return wrong;
}

}  // namespace capstan
