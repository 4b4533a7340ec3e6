// Plays one action of the OperationsTable a few times, while a ShapeWorkload runs. A seed repeats its run, and chooses
// between a single node, and clusters with one shard and with several.
//
// With `loses_leaders`, an ExactWorkload runs at one node instead, while the leaders on the others are lost in turn.
#pragma once

#include "simulation/operations/exact_workload.h"
#include "simulation/operations/shape_workload.h"

namespace capstan {

class OperationsSimulator final : private SimulationObserver {
 public:
  static constexpr uint64_t kTopologies = 4;

  // The run is added to `findings`. The references outlive the simulator.
  OperationsSimulator(uint64_t seed, const OperationsTable& table, const OperationsTable::Entry& action,
                      Findings& findings, bool loses_leaders = false);
  ~OperationsSimulator() override;

  void run();

 private:
  void joined(const SimulatedNode& node, Shard& shard, const Record& record) override;

  void crash_sometimes();
  void lose_leaders();
  uint64_t acknowledged() const { return workload_.acknowledged() + exact_workload_.answered(); }
  void run_until(absl::FunctionRef<bool()> condition, const std::string& what);
  void run_for(int64_t milliseconds);
  std::string call(const SimulatedNode& node, const CommandWords& command);
  std::string insist(const SimulatedNode* node, const CommandWords& command);
  void play(const CommandWords& line);
  void on_each_node(const CommandWords& command);

  // --- the table's functions
  void attach_restore();
  void fill_disks();
  void free_disks();
  void split();
  void merge();
  void move();
  void await_moves();
  void leave();
  void hand_over();
  void upgrade();

  Random random_;
  const OperationsTable::Entry& action_;
  Findings& findings_;
  const bool loses_leaders_;
  SimulatedCluster cluster_;
  ShapeWorkload workload_;
  const SimulatedNode& survivor_;
  ExactWorkload exact_workload_;
  consensus::Time fault_ends_ = 0;
  std::map<unsigned, consensus::Time> next_crash_;  // by node
  unsigned lost_leaders_ = 0;
  uint64_t last_client_ = 0;
  bool sends_ = false;
  const bool crashes_ = !loses_leaders_ && action_.has("crashes") && random_.chance(0.5);
  SimulatedNode* crashed_ = nullptr;
};

}  // namespace capstan
