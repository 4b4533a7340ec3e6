// Runs random clients and faults on a SimulatedCluster, and checks every shard. A seed repeats its run.
//
//   RequestSource ─→ StrongWorkload ─┐                       ┌─→ ShardMonitor, per shard: invariants and the history
//   QuorumWorkload, per shard ───────┼─→ SimulatedCluster ───┤
//   MembershipWorkload ──────────────┤                       └─→ simulation_checks.h, after healing
//   FaultInjector ───────────────────┘
#pragma once

#include "simulation/fault_injector.h"
#include "simulation/membership_workload.h"
#include "simulation/strong_workload.h"

namespace capstan {

class GroupSimulator final : private SimulationObserver {
 public:
  using Statistics = SimulationStatistics;

  // With `weak`, clients also use EVENTUAL and LOCAL, partly on keys that others use at STRONG, and the power may fail
  // everywhere at once. The run is added to `statistics`, which outlives the simulator.
  GroupSimulator(uint64_t seed, SimulatedCluster::Options options, bool weak, Statistics& statistics);
  ~GroupSimulator() override;
  // The number of nodes and replicas, and the settings, for a seed. There is one shard.
  static SimulatedCluster::Options options_of(uint64_t seed);
  // The same for two to four shards, on more nodes than replicas.
  static SimulatedCluster::Options sharded_options_of(uint64_t seed);

  // Faults and commands for so many milliseconds, and until MembershipWorkload is done; then everything is healed and
  // must converge. A violation stops the process (CHECK) or is returned. An empty string means success.
  std::string run(int milliseconds);

  // --- for scripted runs
  SimulatedCluster& cluster() { return cluster_; }
  const SimulationHistory& history(ShardId shard = 0) { return monitors_[shard].history(); }
  void crash(SimulatedNode& node, bool power_fails) { faults_.crash(node, power_fails); }
  // All shards have converged, and no client waits.
  bool quiet();

 private:
  void evaluated(const SimulatedNode& node, Shard& shard, uint64_t client, std::string_view reply) override;
  void blocked(ShardId shard, uint64_t client) override { strong_.blocked(shard, client); }
  void joined(const SimulatedNode& node, Shard& shard, const Record& record) override;
  void turned(const SimulatedNode& node) override;

  void run_clients();
  void send_strong();
  void send_local();
  std::string violation() const;
  std::string run_with_faults(int milliseconds);
  std::string heal();
  std::string check_shards();

  Random random_;
  const bool weak_;
  // Per client and step. STRONG traffic syncs the journals, so only a run with little of it loses much with the power.
  const double strong_rate_ = weak_ && random_.chance(0.4) ? 0.001 : 0.1;
  Statistics& statistics_;
  RequestSource source_;
  uint64_t local_requests_ = 0;  // sent
  SimulatedCluster cluster_;
  std::deque<ShardMonitor> monitors_;            // by shard
  std::deque<QuorumWorkload> quorum_workloads_;  // by shard
  StrongWorkload strong_{cluster_, monitors_, statistics_};
  FaultInjector faults_{random_, cluster_, {monitors_, quorum_workloads_}, weak_, statistics_};
  MembershipWorkload membership_;
};

}  // namespace capstan
