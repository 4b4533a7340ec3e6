// Compares an import's keys with the target's maxmemory. A marked target evicts nothing, so the keys are still whole
// when a check fails. The checks throw OverLimit.
#pragma once

#include "server/tools/connection/eviction_limit.h"
#include "server/tools/import/import_target.h"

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
  void check_estimate(const MemoryEstimate& estimate, Mode mode);
  // While following, so that the import does not fail only at its cut-over.
  void check_growth();
  // Before the mark is removed. Returns whether the target is going to evict keys.
  bool check_result();

 private:
  using Need = MemoryEstimate::Need;
  struct Usage {
    std::optional<EvictionLimit> limit;  // the lowest; nullopt: the target evicts nothing
    // Both only with a limit.
    SlotTable table;
    std::map<ShardId, Need> shards;
    bool measured = true;  // otherwise the sizes are lower bounds

    Need of(const std::vector<uint32_t>& some_shards) const;
  };

  // Uses limit_, so the caller decides when to ask the nodes again.
  Usage read_usage();
  // Returns false if the target has not reported the shards of `usage.table`.
  bool read_shards(Usage& usage);
  Need fullest_node(const Usage& usage);
  Need fullest_node(const Usage& usage, const std::function<Need(const std::vector<uint32_t>&)>& need_of);
  // Both return whether the target is going to evict keys.
  bool check_usage(const Usage& usage);
  bool check_need(const EvictionLimit& limit, Need need) const;

  ImportTarget& target_;
  NodeLimits nodes_;
  std::optional<EvictionLimit> limit_;  // the lowest when the nodes were last asked
  const bool allow_eviction_;
};

}  // namespace capstan::tools
