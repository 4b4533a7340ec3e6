#include "simulation/connections/connection_simulator.h"

#include "server/execution/executor.h"
#include "server/node/layout_keeper.h"
#include "server/process/log.h"
#include "simulation/transaction_checks.h"

namespace capstan {
namespace {

// No fault loses an acknowledged write, and without hints every such write is on a replica.
SimulatedCluster::Options connection_options(uint64_t seed, const ConnectionSimulator::Plan& plan) {
  constexpr std::pair<unsigned, uint32_t> kNodesAndReplicas[] = {{1, 0}, {3, 3}, {4, 3}};
  const auto [nodes, replicas] = kNodesAndReplicas[seed % std::size(kNodesAndReplicas)];
  Random random(~seed);
  SimulatedCluster::Options options{
      .nodes = nodes, .replicas = replicas, .small_limits = random.chance(0.3), .link_delays = 0.005};
  options.settings.shards = static_cast<uint32_t>(random.between(1, 4));
  options.settings.io_threads = static_cast<unsigned>(random.between(1, 3));
  if (random.chance(0.5)) options.settings.append_fsync = Fsync::kAlways;
  options.settings.sloppy = false;
  options.settings.pipeline_order =
      plan.order.value_or(seed % 2 == 0 ? PipelineOrder::kStrong : PipelineOrder::kConnection);
  if (plan.notifies) options.settings.notify_events = parse_event_flags("Kl").value();
  if (nodes > 1) options.first_protocol = plan.first_protocol;
  return options;
}

}  // namespace

ConnectionSimulator::ConnectionSimulator(uint64_t seed, const Plan& plan, Findings& findings)
    : random_(seed),
      crash_chance_(plan.crash_chance),
      findings_(findings),
      cluster_(random_.next(), connection_options(seed, plan), *this) {
  if (plan.pipelines) pipelines_.emplace(random_.next(), cluster_, findings);
  for (const Actor::Scenario scenario : plan.scenarios)
    actors_.emplace_back(random_.next(), actors_.size() + 1, scenario, cluster_, findings);
}

// Unanswered requests refer to the workloads.
ConnectionSimulator::~ConnectionSimulator() {
  for (SimulatedNode& node : cluster_.nodes()) cluster_.crash(node);
}

void ConnectionSimulator::failed(uint64_t client) {
  if (pipelines_) pipelines_->failed(client);
  for (Actor& actor : actors_) actor.note_error(client);
}

// ---- faults

void ConnectionSimulator::crash(SimulatedNode& node) {
  count_runs(node);
  log_info(node.name + " crashes " + cluster_.describe());
  cluster_.crash(node);
  if (cluster_.options().settings.append_fsync == Fsync::kAlways) node.disk->lose_power();
  heal_after(random_.between(1, 100));
}

void ConnectionSimulator::heal_after(int64_t milliseconds) {
  constexpr consensus::Time kTimeToReconnect = 100 * consensus::kMillisecond;
  heal_at_ = cluster_.now() + milliseconds * consensus::kMillisecond;
  for (Actor& actor : actors_) actor.note_fault(heal_at_ + kTimeToReconnect);
}

void ConnectionSimulator::heal() {
  cluster_.heal();
  for (SimulatedNode& node : cluster_.nodes()) {
    if (!node.process) cluster_.start(node);
  }
}

void ConnectionSimulator::upgrade_next() {
  const auto next = std::ranges::find(cluster_.nodes(), false, &SimulatedNode::is_upgraded);
  if (next == cluster_.nodes().end() || !next->process) return;
  crash(*next);
  next->is_upgraded = true;
}

// Call it once per process, at its end.
void ConnectionSimulator::count_runs(const SimulatedNode& node) {
  if (!node.process) return;
  for (Executor* const executor : node.process->executors()) {
    const Figures& counted = executor->figures();
    if (counted["pipeline_runs"] != 0) findings_.checked["runs"] += counted["pipeline_runs"];
    if (counted["pipeline_returned_runs"] != 0) findings_.checked["returned runs"] += counted["pipeline_returned_runs"];
  }
}

void ConnectionSimulator::disturb() {
  if (cluster_.options().first_protocol < kNewestProtocol && random_.chance(0.003)) upgrade_next();
  if (cluster_.now() >= heal_at_) heal();
  SimulatedNode& node = cluster_.any_node(random_);
  if (!node.process || !random_.chance(0.01)) return;
  const std::vector<Shard*> shards = cluster_.interrupt(node).shards();
  Shard& shard = *shards[random_.below(shards.size())];
  const uint64_t choice = random_.below(50);
  if (choice < 2) return crash(node);
  if (choice < 15) return reshard(node);
  if (choice < 20 && shard.clustered()) {
    static_cast<void>(node.process->node().owner(shard.id()).transfer(shard.id(), cluster_.any_node(random_).name));
  } else if (choice == 20) {
    log_info(node.name + " is isolated " + cluster_.describe());
    cluster_.isolate(node);
    heal_after(random_.between(1, random_.chance(0.2) ? 2000 : 300));
  } else {
    shard.checkpoint([](const Result<>&) {});
  }
}

// It is refused while another split or merge is under way.
void ConnectionSimulator::reshard(SimulatedNode& node) {
  const auto edit = [this](cluster::ShardLayout& layout) {
    const std::vector<SlotTable::Range> ranges = layout.slot_table()->ranges();
    const size_t chosen = random_.below(ranges.size());
    const auto [shard, slots] = ranges[chosen];
    if (ranges.size() < 2 + random_.below(3))
      return layout.begin_split(shard, static_cast<Slot>(slots.first + slots.size() / 2));
    return layout.begin_merge(shard, ranges[chosen == 0 ? 1 : chosen - 1].shard);
  };
  node.process->node().layouts().change(edit, 100, [this](const Result<>& begun) {
    if (begun) ++findings_.checked["splits and merges"];
  });
}

// ---- a run

bool ConnectionSimulator::step_actors(bool repeat) {
  bool finished = true;
  for (Actor& actor : actors_) finished &= actor.step(repeat);
  return finished;
}

void ConnectionSimulator::check_remains() {
  std::string remains;
  const bool is_clean = cluster_.step_until([&] { return (remains = find_transaction_remains(cluster_)).empty(); });
  findings_.expect(is_clean, "transactions leave nothing behind", remains);
}

uint64_t ConnectionSimulator::run(int milliseconds) {
  cluster_.set_crash_point([this](SimulatedNode& node) {
    if (random_.chance(crash_chance_)) crash(node);
  });
  const consensus::Time end = cluster_.now() + milliseconds * consensus::kMillisecond;
  while (cluster_.now() < end && findings_.violation.empty()) {
    if (pipelines_) pipelines_->step();
    step_actors(true);
    disturb();
    cluster_.step(true);
  }
  cluster_.set_crash_point({});
  heal();
  const bool ended = cluster_.step_until([this] {
    return !findings_.violation.empty() || (step_actors(false) && (!pipelines_ || pipelines_->finished()));
  });
  findings_.expect(ended, "every request ends after healing", cluster_.describe());
  if (pipelines_ && findings_.violation.empty()) pipelines_->check();
  if (findings_.violation.empty()) check_remains();
  for (const SimulatedNode& node : cluster_.nodes()) count_runs(node);
  return cluster_.trace();
}

}  // namespace capstan
