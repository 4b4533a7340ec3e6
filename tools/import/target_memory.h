// Compares an import's keys with the target's maxmemory. A marked target evicts nothing, so the keys are still whole
// when a check fails. The checks throw OverLimit.
#pragma once

#include "tools/connection/node_limits.h"
#include "tools/import/import_target.h"

namespace capstan::tools {

class TargetMemory {
 public:
  enum class Mode : uint8_t {
    kReplace,
    kMerge,
    kRepeatedMerge,  // the target already has an unknown part of the snapshot
  };

  // `target` outlives the object.
  TargetMemory(ImportTarget& target, bool allow_eviction)
      : target_(target), nodes_({target.options()}), allow_eviction_(allow_eviction) {}

  // Before the first change.
  void check_nodes();
  // Instead of check_nodes(), for an import that loads keys.
  void check_estimate(const MemoryEstimate& estimate, Mode mode);
  // While following, so that the import does not fail only at its cut-over.
  void check_growth();
  // Before the mark is removed. Returns whether the target is going to evict keys.
  bool check_result();

 private:
  using Need = MemoryEstimate::Need;
  struct Usage {
    std::optional<EvictingCluster> cluster;  // nullopt: the target evicts nothing
    std::map<ShardId, Need> shards;          // only with a cluster
    bool measured = true;                    // otherwise the sizes are lower bounds
    bool has_all_shards = true;              // a leader that evicts nothing does not measure its shard

    // The bytes of that kind on the fullest node, once the snapshot is loaded.
    uint64_t fullest_node(uint64_t Need::*kind, const MemoryEstimate& snapshot = {}, Mode mode = Mode::kMerge) const;
  };

  // Uses limit_, so the caller decides when to ask the nodes again.
  Usage read_usage();
  // Returns nullopt if the target has reported other shards than those of its slot table.
  std::optional<Usage> read_shards();
  // Returns whether the target is going to evict keys.
  bool check(const Usage& usage, const MemoryEstimate& snapshot = {}, Mode mode = Mode::kMerge) const;

  ImportTarget& target_;
  NodeLimits nodes_;
  std::optional<EvictionLimit> limit_;  // the lowest when the nodes were last asked
  const bool allow_eviction_;
};

}  // namespace capstan::tools
