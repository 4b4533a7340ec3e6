// Watches the replicas of one simulated shard. It records what they commit and join, and checks after every loop
// iteration that:
//   - a committed entry is the same on all replicas, and a dot names one record;
//   - a record writes only keys of this shard;
//   - a replica serves all that it has ever applied, unless it lost power or is being rebuilt;
//   - a replica's hybrid clock does not follow another node's wrong wall clock.
#pragma once

#include "simulation/machines/simulated_cluster.h"
#include "simulation/simulation_history.h"
#include "simulation/simulation_statistics.h"

namespace capstan {

class ShardMonitor {
 public:
  // The references outlive the monitor.
  ShardMonitor(ShardId id, SimulatedCluster& cluster, ShardCoverage& coverage);

  ShardId id() const { return history_.shard; }
  SimulationHistory& history() { return history_; }
  ShardCoverage& coverage() { return coverage_; }
  // The first key of another shard that a record wrote, as a message; empty if none. Other violations stop the process.
  const std::string& violation() const { return violation_; }
  bool rebuilding(const SimulatedNode& node) const { return views_[node.index].rebuilding; }
  // All replicas vote and have all records, and all hints have drained. Precondition: all members are up.
  bool converged() const;

  // --- events, as in SimulationObserver
  void joined(const SimulatedNode& node, Shard& shard, const Record& record);
  void turned(const SimulatedNode& node);
  // Call it while the node is still up.
  void will_crash(const SimulatedNode& node, bool power_fails);
  void lost_disk(const SimulatedNode& node);

 private:
  // As of the last look.
  struct ReplicaView {
    consensus::PeerId peer = consensus::kNoPeer;
    consensus::Term led = 0;
    consensus::Index commit = 0;
    bool rebuilding = false;
  };

  void raft_advanced(const SimulatedNode& node, Shard& shard);
  void note_weak_record(Shard& shard, const Record& record);
  bool writers_converged() const;

  SimulatedCluster& cluster_;
  ShardCoverage& coverage_;
  SimulationHistory history_;
  std::vector<ReplicaView> views_;  // by node
  std::string violation_;
};

}  // namespace capstan
