// Finds out when a worker has done its part in the phase of a split or merge (docs/internals/model.md, "Moving slots"):
//
//   kCopying    its replicas of both shards are up to date, and it stores no hints for them
//   kDraining   the commands on the slots that this node's clients sent before have ended
//   kSettling   the weak writes that it holds for both shards have settled
//   kAcquired   its replica of the target has the slots, and no command on them is left at the source
//   kErasing    its replicas keep up with the deletions, also in kCancelling; this only sets the pace
//
// Belongs to the worker.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <map>
#include <optional>

#include "cluster/map/shard_layout.h"
#include "server/execution/resharding/slot_gate.h"

namespace capstan {

class TransferReporter {
 public:
  // Whether the worker has a task like that, other than one that waits for elements.
  using HasTask = absl::FunctionRef<bool(absl::FunctionRef<bool(const Task&)>)>;

  // The references outlive the object.
  TransferReporter(const ExecutorHost& host, const ShardSet& shards, SlotGate& gate)
      : host_(host), shards_(shards), gate_(gate) {}

  // Returns the report if it has changed.
  std::optional<cluster::TransferReport> report(HasTask has_task);

 private:
  bool has_completed(const cluster::SlotTransfer& transfer, HasTask has_task);
  bool is_ready(Shard& shard) const;
  bool has_settled(Shard& shard);
  void hasten_settling(Shard& shard, int64_t now_ms);
  bool should_hold_replica(const Shard& shard) const;

  const ExecutorHost& host_;
  const ShardSet& shards_;
  SlotGate& gate_;
  cluster::TransferReport report_;
  // Of the current phase.
  uint64_t phase_revision_ = 0;
  std::map<ShardId, Clock> must_settle_;
  std::map<ShardId, int64_t> remind_ms_;
};

}  // namespace capstan
