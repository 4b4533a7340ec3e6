// Aims faults at the phases of transactions across shards, which last too briefly for random faults to meet them all.
// It waits until some transaction is in the chosen phase, and then hits the leaders of that transaction's shards.
#pragma once

#include <optional>
#include <tuple>

#include "simulation/fault_injector.h"

namespace capstan {

// A fault or several, a few milliseconds apart.
struct FaultPlan {
  // Those of the coordinator, and then: a prepared branch has been restored, or asks the home shard.
  enum class Phase : uint8_t { kExecuting, kPreparing, kDeciding, kCommitting, kInDoubt };
  enum class Victim : uint8_t { kCoordinator, kParticipant, kOtherParticipant };
  enum class Fault : uint8_t {
    kCrash,
    kPowerFailure,
    kPartition,
    kSlowLink,    // between the coordinator and a participant
    kLostQuorum,  // of that shard alone, so the node still answers
    kLeaderTransfer,
  };
  static constexpr unsigned kPhases = 5;
  static constexpr unsigned kFaults = 6;

  Phase phase = Phase::kExecuting;
  std::vector<std::pair<Victim, Fault>> faults;
  // The participant's branch has writes and is not prepared, as between the rounds of LMOVE.
  bool awaits_open_writer = false;
};

class PhaseFaults {
 public:
  // How often each fault was the first of a plan. kOtherParticipant does not occur.
  using Coverage = std::map<std::tuple<FaultPlan::Phase, FaultPlan::Victim, FaultPlan::Fault>, uint64_t>;

  // Repeats `plan`, or without one draws plans, the least covered first. The references outlive the object.
  PhaseFaults(uint64_t seed, SimulatedCluster& cluster, FaultInjector& injector, std::optional<FaultPlan> plan,
              Coverage& coverage)
      : random_(seed), cluster_(cluster), injector_(injector), fixed_plan_(std::move(plan)), coverage_(coverage) {}

  // Call it before each step of the cluster. The next plan waits until more requests have `committed`.
  void step(uint64_t committed);
  // Call it in a node's loop iteration, before or after the journal is written. It may crash the node.
  void look_at(SimulatedNode& node);

 private:
  FaultPlan draw_plan();
  // The shards of the victims, in the order of FaultPlan::Victim. Empty if the node has no transaction in the phase.
  std::vector<ShardId> find_coordinated(SimulatedNode& node, const FaultPlan& plan);
  std::vector<ShardId> find_in_doubt(SimulatedNode& node) const;
  bool is_open_writer(ShardId shard, const TransactionId& id);
  bool strike(const FaultPlan& plan, SimulatedNode& node);
  void inject(FaultPlan::Fault fault, SimulatedNode& node, ShardId shard, const SimulatedNode& peer);
  void after(int64_t milliseconds, std::function<void()> action);

  Random random_;
  SimulatedCluster& cluster_;
  FaultInjector& injector_;
  const std::optional<FaultPlan> fixed_plan_;
  Coverage& coverage_;
  std::optional<FaultPlan> plan_;  // that waits for its phase
  consensus::Time next_plan_ = 0;  // at the latest
  uint64_t committed_ = 0;
  uint64_t committed_at_fault_ = 0;
  bool has_caused_doubt_ = false;  // for this plan
  std::multimap<consensus::Time, std::function<void()>> actions_;
};

}  // namespace capstan
