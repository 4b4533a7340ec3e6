// Checks what a client is promised on its connection, on a single node or a cluster with one to three workers per node,
// under crashes, failovers, partitions, splits and merges. A seed repeats its run.
//
//   PipelineWorkload ─────┬─→ SimulatedCluster ─→ Findings
//   Actor, per scenario ──┘
#pragma once

#include "simulation/connections/actor.h"
#include "simulation/connections/pipeline_workload.h"

namespace capstan {

class ConnectionSimulator final : private SimulationObserver {
 public:
  struct Plan {
    bool pipelines = false;
    std::vector<Actor::Scenario> scenarios;
    std::optional<PipelineOrder> order;  // the directive pipeline-order; nullopt: `connection` or `strong`
    ProtocolVersion first_protocol = kNewestProtocol;  // of a cluster, which is then upgraded node by node
    bool notifies = false;                             // of changes to lists
    double crash_chance = 0.00003;                     // in the middle of each loop iteration
  };

  // The run is added to `findings`, which outlives the simulator.
  ConnectionSimulator(uint64_t seed, const Plan& plan, Findings& findings);
  ~ConnectionSimulator() override;

  // Faults and requests for so long; then everything is healed, and all requests must end. Returns the cluster's trace.
  uint64_t run(int milliseconds);

 private:
  void failed(uint64_t client) override;
  bool step_actors(bool repeat);
  void crash(SimulatedNode& node);
  void disturb();
  void reshard(SimulatedNode& node);
  void heal_after(int64_t milliseconds);
  void heal();
  void upgrade_next();
  void count_runs(const SimulatedNode& node);
  void check_remains();

  Random random_;
  const double crash_chance_;
  Findings& findings_;
  SimulatedCluster cluster_;
  std::optional<PipelineWorkload> pipelines_;
  std::deque<Actor> actors_;
  consensus::Time heal_at_ = 0;
};

}  // namespace capstan
