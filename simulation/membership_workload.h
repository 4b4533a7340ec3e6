// An operator who takes an elastic SimulatedCluster from 1 to 3 to 5 to 3 nodes, so that none of the first three
// remains, and moves replicas by hand in between. Some changes begin while earlier moves are under way.
#pragma once

#include "simulation/machines/simulated_cluster.h"

namespace capstan {

class MembershipWorkload {
 public:
  static constexpr unsigned kNodes = 6;

  // The cluster outlives the workload.
  MembershipWorkload(uint64_t seed, SimulatedCluster& cluster) : random_(seed), cluster_(cluster) {}

  // Starts nodes that have joined, stops those that have left, and asks for the next change by chance.
  void step();
  bool done() const;

 private:
  Result<> make_change(cluster::ClusterMap& map, const cluster::IsUp& is_up);

  Random random_;
  SimulatedCluster& cluster_;
};

}  // namespace capstan
