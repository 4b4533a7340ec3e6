// Keeps commands away from slots while they change their owner (docs/internals/model.md, "Moving slots").
//
// From kDraining on, new requests wait before they are routed, so they keep their order. From kSettling on, the source
// and the target also hold tasks that still arrive. Afterwards such a task goes back to the router.
// Belongs to the worker.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string_view>

#include "cluster/map/shard_layout.h"
#include "server/execution/executor_host.h"
#include "server/execution/resharding/slot_use.h"
#include "server/execution/shard_set.h"

namespace capstan {

inline constexpr std::string_view kSlotsMovingError = "TRYAGAIN the slots are being moved to another shard";

class SlotGate {
 public:
  // The references outlive the object.
  SlotGate(const ExecutorHost& host, const ShardSet& shards) : host_(host), shards_(shards) {}

  const cluster::ShardLayout& layout() const { return *layout_; }
  // Call it after the router has got the layout's table.
  void adopt(cluster::LayoutSnapshot layout);
  // One of the node's workers has adopted that revision, and all its earlier commands have arrived here.
  void worker_adopted(uint64_t revision, unsigned workers);
  // Precondition: the layout has a transfer.
  bool all_workers_know_phase() const { return adopted_by_all_ >= layout_->transfer->phase_revision; }
  // Tells the shard its slots. adopt() does so for those that are open.
  void configure(Shard& shard);

  // --- requests that are not routed yet
  bool is_closed() const { return layout_->transfer && layout_->transfer->closes_slots(); }
  // Precondition of these three: is_closed().
  SlotUse new_use() const { return SlotUse(layout_->transfer->slots); }
  bool holds(const SlotUse& use, ShardId shard, const Consistency& consistency) const;
  int64_t closed_since_ms() const { return closed_since_ms_; }

  // --- tasks
  // A command for this shard must not run without check().
  bool guards(ShardId shard) const { return guards_any_ && (hands_over(shard) || unacquired_.contains(shard)); }
  bool hands_over(ShardId shard) const;
  enum class Verdict : uint8_t { kRun, kWait, kReroute };
  Verdict check(const Task& task) { return is_initial_ ? Verdict::kRun : check_slots(task); }
  bool is_misrouted(const Task& task) const;
  // The task is for the source or the target, and may touch the moving slots.
  bool affects(const Task& task) const;

  // Whether the shard has all slots that the table routes to it, as far as this node's replica is concerned.
  bool has_acquired(ShardId shard);
  // Looks whether replicas have caught up. Returns true if tasks may be waiting for that, or for the next phase.
  bool refresh();

 private:
  Verdict check_slots(const Task& task);
  void update_guards();

  const ExecutorHost& host_;
  const ShardSet& shards_;
  cluster::LayoutSnapshot layout_ = std::make_shared<const cluster::ShardLayout>();
  bool is_initial_ = true;
  bool guards_any_ = false;
  int64_t closed_since_ms_ = 0;
  std::map<uint64_t, unsigned> adoptions_;  // by revision, until all workers have it
  uint64_t adopted_by_all_ = 0;
  std::set<ShardId> unacquired_;  // their replicas here may not have applied their last acquisition
};

}  // namespace capstan
