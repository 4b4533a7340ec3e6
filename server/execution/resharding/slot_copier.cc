#include "server/execution/resharding/slot_copier.h"

#include <utility>

#include "base/check.h"
#include "base/clock.h"
#include "formats/feed/sibling_batches.h"

namespace capstan {
namespace {

// The source keeps its feed from the last stored cursor on.
constexpr int64_t kCursorIntervalMs = 5000;

// What the shard owned before the transfer.
SlotRange slots_before(const cluster::ShardLayout& layout, ShardId shard) {
  const cluster::SlotTransfer& transfer = *layout.transfer;
  const SlotRange own = layout.shards.at(shard).slots;
  const SlotRange moved = transfer.slots;
  if (layout.shards.contains(transfer.target) && layout.shards.at(transfer.target).acquired == transfer.id) {
    if (shard == transfer.source) return transfer.merges ? moved : SlotRange{own.first, moved.end};
    if (!transfer.merges) return {0, 0};
    return own.first == moved.first ? SlotRange{moved.end, own.end} : SlotRange{own.first, moved.first};
  }
  return own;
}

}  // namespace

TransferRequest transfer_request(const cluster::ShardLayout& layout, ShardId shard, TransferRequest::Step step) {
  const cluster::SlotTransfer& transfer = *layout.transfer;
  return {.step = step,
          .id = transfer.id,
          .source = transfer.source,
          .target = transfer.target,
          .merges = transfer.merges,
          .slots = transfer.slots,
          .owned = slots_before(layout, shard),
          .attempt = transfer.attempt};
}

TransferRequest SlotCopier::request_for(ShardId shard, Step step) const {
  TransferRequest request = transfer_request(layout_, shard, step);
  if (target_) request.serial = target_->serial;
  return request;
}

void SlotCopier::phase_changed() {
  subscribers_.reset();
  target_start_.reset();
}

void SlotCopier::forget() {
  source_.reset();
  target_.reset();
  cursor_.reset();
  subscribers_.reset();
  batches_.clear();
  is_current_ = is_complete_ = false;
}

// A serial that is not the expected one means that another driver, or a repetition, has changed the copy.
void SlotCopier::send(ShardId shard, const TransferRequest& request, OnDone on_done) {
  CHECK(request.step != Step::kRelease || transfer().phase >= cluster::TransferPhase::kSettling,
        "moving slots rule 1: the source releases only after draining");
  CHECK(request.step != Step::kAcquire || (last_read_.is_final && batches_.empty()),
        "moving slots rule 1: the target imports up to the release before it acquires");
  const bool to_source = shard == transfer().source;
  sender_.send(shard, request, [this, to_source, done = std::move(on_done)](TransferReply* reply) mutable {
    if (reply == nullptr || reply->state.id != transfer().id) return forget();
    const bool refused = reply->status != TransferReply::Status::kDone;
    if (!to_source && target_ && refused && reply->state.serial != target_->serial) return forget();
    (to_source ? source_ : target_) = reply->state;
    (to_source ? source_objects_ : target_objects_) = !reply->obstacle.empty();
    if (reply->status == TransferReply::Status::kSpoiled) must_restart_ = true;
    if (!refused && done) done(*reply);
  });
}

void SlotCopier::advance(bool may_release) {
  const ShardId source = transfer().source;
  const ShardId target = transfer().target;
  if (!target_) return send(target, request_for(target, Step::kBegin));
  if (has_acquired()) return;
  if (!source_ || monotonic_ms() - renewed_ms_ >= kCursorIntervalMs) return join_source();
  if (must_restart_ || !target_->cursor) return start();
  if (!batches_.empty()) return apply();
  if (is_complete_) return send(target, request_for(target, Step::kAcquire));
  const bool hands_over = transfer().phase >= cluster::TransferPhase::kSettling && !has_released();
  if (hands_over && !target_start_) return prepare_target();
  if (!hands_over || !may_release) return read();
  TransferRequest release = request_for(source, Step::kRelease);
  release.target_start = *target_start_;
  send(source, release);
}

void SlotCopier::join_source() {
  TransferRequest request = request_for(transfer().source, Step::kBegin);
  request.acknowledged_ms = acknowledged_ms_;
  send(transfer().source, request, [this](TransferReply&) { renewed_ms_ = monotonic_ms(); });
}

// The target may have keys in the slots from an earlier copy.
void SlotCopier::start() {
  const ShardId target = transfer().target;
  cursor_.reset();
  batches_.clear();
  is_current_ = is_complete_ = false;
  if (must_restart_) {
    erase_position_ = 0;
    return send(target, request_for(target, Step::kRestart), [this](TransferReply&) { must_restart_ = false; });
  }
  if (!erase_position_) return send(target, request_for(target, Step::kStart));
  TransferRequest erase = request_for(target, Step::kErase);
  erase.position = *erase_position_;
  send(target, erase, [this](TransferReply& reply) {
    erase_position_ = reply.position;
    if (reply.position && !has_released()) sender_.throttle();
  });
}

void SlotCopier::read() {
  TransferRequest request = request_for(transfer().source, Step::kRead);
  request.cursor = cursor_.value_or(*target_->cursor);
  send(transfer().source, request, [this](TransferReply& reply) { take_batch(reply); });
}

void SlotCopier::take_batch(TransferReply& reply) {
  CopyBatch batch = std::move(reply.batch);
  last_read_ = std::move(reply);
  if (batch.empty() && monotonic_ms() - stored_ms_ < kCursorIntervalMs) return batch_applied();
  for (std::string& siblings : backup::sibling_batches(batch.changes)) batches_.push_back({std::move(siblings)});
  batches_.push_front(std::move(batch));
}

// Only the last record of a read moves the cursor. The others are harmless if they are repeated.
void SlotCopier::apply() {
  TransferRequest request = request_for(transfer().target, Step::kApply);
  request.batch = batches_.front();
  request.cursor = batches_.size() == 1 ? last_read_.cursor : *target_->cursor;
  send(transfer().target, request, [this](TransferReply&) {
    batches_.pop_front();
    if (!batches_.empty()) return;
    stored_ms_ = monotonic_ms();
    acknowledged_ms_ = last_read_.time_ms;
    batch_applied();
  });
}

// A target that lags gets no pause, or it might never catch up.
void SlotCopier::batch_applied() {
  constexpr int64_t kCurrentPauseMs = 20;
  constexpr int64_t kClosedPauseMs = 2;
  cursor_ = last_read_.cursor;
  is_current_ = last_read_.caught_up && cursor_->has_all_keys();
  is_complete_ = last_read_.is_final;
  if (!last_read_.caught_up || has_released()) return;
  if (transfer().phase == cluster::TransferPhase::kCopying) sender_.throttle();
  if (is_current_) sender_.pause(transfer().closes_slots() ? kClosedPauseMs : kCurrentPauseMs);
}

// No tool can subscribe to the source in this phase.
void SlotCopier::prepare_target() {
  const uint64_t phase = transfer().phase_revision;
  if (!subscribers_ && !transfer().merges) {
    return send(transfer().source, request_for(transfer().source, Step::kCountSubscribers),
                [this, phase](TransferReply& reply) {
                  if (phase == transfer().phase_revision) subscribers_ = std::move(reply.control);
                });
  }
  TransferRequest request = request_for(transfer().target, Step::kPrepare);
  request.control = std::exchange(subscribers_, std::nullopt).value_or(backup::FeedControl());
  send(transfer().target, request, [this, phase](TransferReply& reply) {
    if (phase == transfer().phase_revision) target_start_ = std::move(reply.target_start);
  });
}

}  // namespace capstan
