// An operator who takes an elastic SimulatedCluster to a set of nodes and a number of shards. Splits and merges begin
// while replicas are still moving, and some are cancelled.
#pragma once

#include <optional>

#include "simulation/machines/simulated_cluster.h"

namespace capstan {

struct ClusterShape {
  unsigned first_node = 1;  // the members are n<first_node> to n<last_node>
  unsigned last_node = 1;
  uint32_t shards = 1;
};

class ReshardingOperator {
 public:
  // `cancel_share` is the share of transfers that it tries to cancel. The cluster outlives the operator.
  ReshardingOperator(uint64_t seed, SimulatedCluster& cluster, double cancel_share)
      : random_(seed), cluster_(cluster), cancel_share_(cancel_share) {}

  void set_goal(ClusterShape goal) { goal_ = goal; }
  // Call it before each step of the cluster.
  void step();
  // The map has the goal's shape, and nothing moves any more.
  bool done() const;

 private:
  bool is_wanted(const SimulatedNode& node) const;
  void ask(const SimulatedNode& node, const MapAgent::Edit& edit);
  void consider_cancelling(const cluster::SlotTransfer& transfer);
  Result<> change_members(cluster::ClusterMap& map, const cluster::IsUp& is_up);
  Result<> change_shards(cluster::ShardLayout& layout);

  Random random_;
  SimulatedCluster& cluster_;
  const double cancel_share_;
  ClusterShape goal_;
  uint64_t known_transfer_ = 0;
  std::optional<cluster::TransferPhase> cancels_in_;  // of that transfer
};

}  // namespace capstan
