// Draws the faults of a simulated run: crashes, power failures, lost and full disks, partitions, jumps of the wall
// clock, and untimely flushes and leadership transfers. A fault of a machine hits all its shards at once.
#pragma once

#include <deque>

#include "simulation/quorum_workload.h"
#include "simulation/shard_monitor.h"

namespace capstan {

class FaultInjector {
 public:
  // These are told what each fault may have destroyed. Both have one element per shard.
  struct Witnesses {
    std::deque<ShardMonitor>& monitors;
    std::deque<QuorumWorkload>& workloads;
  };

  // `weak`: also the faults that matter only to weak writes. The references outlive the injector.
  FaultInjector(Random& random, SimulatedCluster& cluster, Witnesses witnesses, bool weak,
                SimulationStatistics& statistics)
      : random_(random), cluster_(cluster), witnesses_(witnesses), weak_(weak), statistics_(statistics) {}

  // From now on, processes may also crash between sending their messages and writing their journals.
  void begin();
  // Call it before each step of the cluster.
  void step();
  // Heals the network and the disks, and starts all members.
  void end();
  void crash(SimulatedNode& node, bool power_fails);
  // For CAPSTAN_STORY.
  void log(const std::string& event) const;

 private:
  void restart(SimulatedNode& node);
  void disturb_running(SimulatedNode& node);
  void disturb_nodes();
  void disturb_network();
  void lose_disk(SimulatedNode& node);

  Random& random_;
  SimulatedCluster& cluster_;
  const Witnesses witnesses_;
  const bool weak_;
  SimulationStatistics& statistics_;
};

}  // namespace capstan
