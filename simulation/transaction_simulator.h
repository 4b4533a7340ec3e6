// Runs transactions across shards on a SimulatedCluster under faults, and checks them. A seed repeats its run.
//
//   TransactionWorkload ─┐                       ┌─→ ShardMonitor, per shard
//   MembershipWorkload ──┼─→ SimulatedCluster ───┤
//   FaultInjector ───────┤                       └─→ transaction_checks.h, after healing
//   PhaseFaults ─────────┘
#pragma once

#include "simulation/large_key_workload.h"
#include "simulation/membership_workload.h"
#include "simulation/phase_faults.h"
#include "simulation/transaction_workload.h"

namespace capstan {

struct TransactionStatistics {
  SimulationStatistics cluster;
  TransactionWorkload::Coverage clients;
  LargeKeyWorkload::Coverage large_keys;
  PhaseFaults::Coverage faults;
  // Loop iterations that ended with a batch running, and with a branch that was restored from its row.
  uint64_t batches = 0, restored_branches = 0;
  // Applied records of transactions that left a weak write in place which they had not seen.
  uint64_t concurrent_weak_writes = 0;

  bool operator==(const TransactionStatistics&) const = default;
  // For people.
  std::string describe() const;
};

class TransactionSimulator final : private SimulationObserver {
 public:
  // With `plan` there are no other faults. The run is added to `statistics`, which outlives the simulator.
  TransactionSimulator(uint64_t seed, SimulatedCluster::Options options, std::optional<FaultPlan> plan,
                       TransactionStatistics& statistics);
  ~TransactionSimulator() override;
  // Three or four shards with three replicas each, on three to five nodes.
  static SimulatedCluster::Options options_of(uint64_t seed);

  // Call it before run(). Precondition: the options have the workload's bulk-threshold.
  void add_large_keys() { large_keys_.emplace(random_.next(), cluster_, statistics_.large_keys); }
  // As GroupSimulator::run().
  std::string run(int milliseconds);

 private:
  void joined(const SimulatedNode& node, Shard& shard, const Record& record) override;
  void turned(const SimulatedNode& node) override;

  std::string violation() const;
  std::string run_with_faults(int milliseconds);
  bool has_converged();
  std::string heal();
  std::string check();

  Random random_;
  const double random_fault_share_;  // of the steps in which the FaultInjector acts
  TransactionStatistics& statistics_;
  SimulatedCluster cluster_;
  std::deque<ShardMonitor> monitors_;            // by shard
  std::deque<QuorumWorkload> quorum_workloads_;  // by shard; idle, but the FaultInjector reports to them
  TransactionWorkload workload_{random_.next(), cluster_, cluster_.keys_by_shard(), statistics_.clients};
  FaultInjector faults_{random_, cluster_, {monitors_, quorum_workloads_}, true, statistics_.cluster};
  PhaseFaults phase_faults_;
  MembershipWorkload membership_;
  std::optional<LargeKeyWorkload> large_keys_;
  bool injects_faults_ = false;
};

}  // namespace capstan
