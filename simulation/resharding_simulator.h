// Grows and shrinks a SimulatedCluster by splits, merges and changes of its members, under load and faults. A seed
// repeats its run.
//
//   TransactionWorkload ─┐
//   UniqueWriteWorkload ─┼─→ SimulatedCluster ─┬─→ at each shape: the replicas agree, and have only their own slots
//   ReshardingOperator ──┤                     └─→ at the end: transaction_checks.h, UniqueWriteWorkload::check()
//   TransferFaults ──────┘
#pragma once

#include "simulation/resharding_operator.h"
#include "simulation/transaction_workload.h"
#include "simulation/transfer_faults.h"
#include "simulation/unique_write_workload.h"

namespace capstan {

struct ReshardingStatistics {
  TransactionWorkload::Coverage transactions;
  UniqueWriteWorkload::Coverage writes;
  TransferFaults::Coverage faults;
  // Transfers by their end, and attempts that were given up.
  uint64_t splits = 0, merges = 0, cancelled_splits = 0, cancelled_merges = 0, failed_attempts = 0;
  uint64_t beside_moves = 0;  // transfers that began while replicas were moving
  uint64_t turns = 0, milliseconds = 0, trace = 0;

  bool operator==(const ReshardingStatistics&) const = default;
  // For people.
  std::string describe() const;
};

class ReshardingSimulator final : private SimulationObserver {
 public:
  struct Plan {
    std::vector<ClusterShape> shapes;    // the cluster is founded with the first, which begins with n1
    std::optional<TransferFault> fault;  // with it there are no other faults, and no cancels
  };

  // The run is added to `statistics`, which outlives the simulator.
  ReshardingSimulator(uint64_t seed, Plan plan, ReshardingStatistics& statistics);
  ~ReshardingSimulator() override;

  // As GroupSimulator::run().
  std::string run();

 private:
  void turned(const SimulatedNode&) override { ++statistics_.turns; }

  std::string violation() const;
  void count_transfers();
  void run_clients();
  std::string reach(const ClusterShape& shape);
  bool has_converged(ShardId shard);
  bool has_converged();
  std::string heal();
  std::string check_replicas();
  std::string check_history();

  Random random_;
  const Plan plan_;
  ReshardingStatistics& statistics_;
  const std::vector<ShardKeys> ranges_;  // of the workloads, whatever the shards are
  SimulatedCluster cluster_;
  TransactionWorkload transactions_{random_.next(), cluster_, ranges_, statistics_.transactions};
  UniqueWriteWorkload writes_{random_.next(), cluster_, ranges_, statistics_.writes};
  ReshardingOperator operator_{random_.next(), cluster_, plan_.fault ? 0 : 0.4};
  TransferFaults faults_{random_.next(), cluster_, plan_.fault, statistics_.faults};
  std::optional<cluster::SlotTransfer> transfer_;  // as of the last step
  consensus::Time phase_began_ = 0;
};

}  // namespace capstan
