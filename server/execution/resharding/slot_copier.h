// Takes the slots of one transfer from the source's change feed to the target, and hands them over when it may. It only
// caches what the shards store, so another node can start one at any time. Belongs to the driver's worker.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "cluster/map/shard_layout.h"
#include "server/execution/resharding/step_sender.h"

namespace capstan {

// A step for the source or the target of the layout's transfer.
TransferRequest transfer_request(const cluster::ShardLayout& layout, ShardId shard, TransferRequest::Step step);

class SlotCopier {
 public:
  // Both outlive the object. The layout has this transfer, and may change between calls.
  SlotCopier(const cluster::ShardLayout& layout, StepSender& sender) : layout_(layout), sender_(sender) {}

  // Sends the next step, if there is one. Precondition: the sender is ready.
  void advance(bool may_release);
  // Call it when the phase has changed.
  void phase_changed();
  // Call it when the sender has abandoned a step of this object.
  void forget();

  // The target is at most one batch behind, and neither shard objects to a handover.
  bool is_current() const { return is_current_ && !source_objects_ && !target_objects_; }
  bool has_released() const { return has_acquired() || (source_ && source_->stage == Stage::kReleased); }
  bool has_acquired() const { return target_ && target_->stage == Stage::kAcquired; }

 private:
  using Step = TransferRequest::Step;
  using Stage = backup::TransferState::Stage;
  using OnDone = std::move_only_function<void(TransferReply&)>;

  const cluster::SlotTransfer& transfer() const { return *layout_.transfer; }
  TransferRequest request_for(ShardId shard, Step step) const;
  void send(ShardId shard, const TransferRequest& request, OnDone on_done = nullptr);
  void join_source();
  void start();
  void read();
  void take_batch(TransferReply& reply);
  void apply();
  void batch_applied();
  void prepare_target();

  const cluster::ShardLayout& layout_;
  StepSender& sender_;
  // As last replied; nullopt: unknown.
  std::optional<backup::TransferState> source_;
  std::optional<backup::TransferState> target_;
  bool source_objects_ = false;
  bool target_objects_ = false;
  int64_t renewed_ms_ = 0;       // the subscription
  int64_t stored_ms_ = 0;        // the target's cursor
  int64_t acknowledged_ms_ = 0;  // the feed's time at that cursor

  bool must_restart_ = false;
  std::optional<uint64_t> erase_position_ = 0;  // nullopt: the target's slots seem empty
  std::optional<backup::CopyCursor> cursor_;    // ahead of the stored one while nothing changes
  // What the last read has brought. It takes several records if there are siblings.
  std::deque<CopyBatch> batches_;
  TransferReply last_read_;
  bool is_current_ = false;
  bool is_complete_ = false;
  std::optional<backup::FeedControl> subscribers_;  // for the next kPrepare
  std::optional<Clock> target_start_;
};

}  // namespace capstan
