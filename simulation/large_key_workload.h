// Clients that replace and read sets above a small bulk-threshold. In each range, `live` has all members of the
// generation that `version` names, and no others. Weak writes copy it to `mirror`, which has only whole generations.
#pragma once

#include "simulation/transaction_workload.h"

namespace capstan {

class LargeKeyWorkload {
 public:
  static constexpr uint32_t kBulkThreshold = 16;
  struct Coverage {
    uint64_t strong_writes = 0, weak_writes = 0, reads = 0;
    bool operator==(const Coverage&) const = default;
  };

  // The references outlive the workload, and the cluster's processes do not.
  LargeKeyWorkload(uint64_t seed, SimulatedCluster& cluster, Coverage& coverage)
      : random_(seed), cluster_(cluster), coverage_(coverage) {}

  // Call it before each step of the cluster.
  void step();
  // Reads all keys. Precondition: the cluster has healed.
  void read_all();
  // The first wrong reply; empty if none.
  const std::string& violation() const { return violation_; }

 private:
  using Commands = std::vector<CommandWords>;

  const ShardKeys& any_range() { return cluster_.keys_by_shard()[random_.below(cluster_.shards())]; }
  Commands strong_write(const ShardKeys& to);
  void check(const std::string& reply);

  Random random_;
  SimulatedCluster& cluster_;
  Coverage& coverage_;
  uint64_t connections_ = uint64_t{1} << 30;  // above those of other workloads
  uint64_t generations_ = 0;
  unsigned unanswered_ = 0;
  std::string violation_;
};

}  // namespace capstan
