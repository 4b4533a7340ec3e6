// Runs random clients and faults on a SimulatedCluster, records the history, and checks it (simulation_checks.h,
// quorum_workload.h). Invariants of single replicas are checked after every loop iteration. A seed repeats its run.
#pragma once

#include "server/testing/membership_workload.h"
#include "server/testing/quorum_workload.h"

namespace capstan {

class GroupSimulator final : private SimulationObserver {
 public:
  using Statistics = SimulationStatistics;

  // With `weak`, clients also use EVENTUAL and LOCAL, partly on keys that others use at STRONG, and the power may fail
  // everywhere at once. The run is added to `statistics`, which outlives the simulator.
  GroupSimulator(uint64_t seed, SimulatedCluster::Options options, bool weak, Statistics& statistics);
  ~GroupSimulator() override;
  // The number of nodes and replicas, and the settings, for a seed.
  static SimulatedCluster::Options options_of(uint64_t seed);

  // Faults and commands for so many milliseconds, and until MembershipWorkload is done; then everything is healed and
  // must converge. A violation stops the process (CHECK) or is returned. An empty string means success.
  std::string run(int milliseconds);

  // --- for scripted runs
  SimulatedCluster& cluster() { return cluster_; }
  const SimulationHistory& history() const { return history_; }
  void crash(SimulatedNode& node, bool power_fails);
  // All replicas vote and have all records, all hints have drained, and no client waits.
  bool quiet();

 private:
  using Operation = SimulationHistory::Operation;
  // As of the last look.
  struct ReplicaView {
    consensus::PeerId peer = consensus::kNoPeer;
    consensus::Term led = 0;
    consensus::Index commit = 0;
    bool rebuilding = false;
    int64_t most_wall_offset_ms = 0;
  };

  void evaluated(const SimulatedNode& node, Shard& shard, uint64_t client, std::string_view reply) override;
  void blocked(uint64_t client) override;
  void joined(Shard& shard, const Record& record) override;
  void raft_advanced(const SimulatedNode& node, Shard& shard) override;
  void turned(const SimulatedNode& node) override;

  SimulatedNode& any_node() { return cluster_.nodes()[random_.below(cluster_.nodes().size())]; }
  void trace(const std::string& event) const;
  void restart(SimulatedNode& node);
  void disturb_nodes();
  void disturb_network();
  bool may_lose_disk(const SimulatedNode& node) const;
  void lose_disk(SimulatedNode& node);

  bool run_with_faults(int milliseconds);
  void run_clients();
  void send_strong();
  void send_local();
  std::vector<CommandWords> mixed_key_commands();
  CommandWords local_command();
  void answered(Operation& operation, const SimulatedReply& reply);
  bool writers_quiet() const;

  Random random_;
  const bool weak_;
  // Per client and step. STRONG traffic syncs the journals, so only a run with little of it loses much with the power.
  const double strong_rate_ = weak_ && random_.chance(0.4) ? 0.001 : 0.1;
  Statistics& statistics_;
  SimulationHistory history_;
  std::vector<ReplicaView> views_;  // by node
  CommandSource source_;
  size_t strong_requests_ = 0;   // unanswered
  uint64_t local_requests_ = 0;  // sent
  SimulatedCluster cluster_;
  QuorumWorkload quorum_workload_;
  MembershipWorkload membership_;
};

}  // namespace capstan
