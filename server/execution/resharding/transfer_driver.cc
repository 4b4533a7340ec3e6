#include "server/execution/resharding/transfer_driver.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "base/check.h"
#include "base/clock.h"
#include "cluster/map/transfer_mutant.h"

namespace capstan {

using cluster::TransferPhase;

Slot halving_slot(SlotRange slots, const std::vector<uint64_t>& bytes) {
  const auto distance = [](uint64_t a, uint64_t b) { return std::max(a, b) - std::min(a, b); };
  const uint64_t total = std::accumulate(bytes.begin() + slots.first, bytes.begin() + slots.end, uint64_t{0});
  const uint64_t middle = slots.first + slots.size() / 2;
  std::pair<uint64_t, uint64_t> least{UINT64_MAX, 0};
  Slot best = slots.last();
  uint64_t below = 0;
  for (Slot slot = slots.first + 1; slot < slots.end; ++slot) {
    below += bytes[slot - 1];
    const std::pair imbalance(distance(below, total - below), distance(slot, middle));
    if (imbalance >= least) continue;
    least = imbalance;
    best = slot;
  }
  return best;
}

std::optional<cluster::ShardLayout> TransferDriver::tick(const cluster::ShardLayout& layout,
                                                         const Conditions& conditions) {
  if (layout.revision != layout_.revision) follow(layout);
  conditions_ = conditions;
  count_subscribers();
  repeat_postponed_end();
  advance();
  if (!layout_.transfer && unread_.empty()) return std::nullopt;
  cluster::ShardLayout next = layout_;
  if (layout_.transfer && end_phase(next)) return next;
  if (unread_.empty() || (layout_.transfer && transfer().closes_slots())) return std::nullopt;
  next.remove_retired(*unread_.begin());
  return next;
}

void TransferDriver::stop() {
  if (!layout_.is_initial()) follow({});
}

void TransferDriver::follow(const cluster::ShardLayout& layout) {
  constexpr int64_t kFirstDelayMs = 500;
  constexpr uint64_t kMaxDoublings = 6;
  const std::optional<cluster::SlotTransfer> before = std::exchange(layout_, layout).transfer;
  std::erase_if(unread_, [this](ShardId id) { return !layout_.is_retired(id); });
  if (before == layout_.transfer) return;
  const bool is_new = !before || !layout_.transfer || before->id != transfer().id;
  if (is_new || before->phase == TransferPhase::kPlanning || transfer().phase >= TransferPhase::kErasing ||
      progress_.gives_up) {
    sender_.abandon();
    copier_.reset();
  }
  progress_ = {};
  if (!layout_.transfer) return;
  if (!copier_) copier_.emplace(layout_, sender_);
  copier_->phase_changed();
  sender_.end_pause();
  bytes_.assign(transfer().phase == TransferPhase::kPlanning ? kSlots : 0, 0);
  if (is_new || !before->closes_slots()) closed_since_ms_ = monotonic_ms();
  const bool has_failed = !is_new && before->closes_slots();
  next_attempt_ms_ = has_failed ? monotonic_ms() + (kFirstDelayMs << std::min(transfer().attempt, kMaxDoublings)) : 0;
}

bool TransferDriver::is_overdue() const {
  constexpr int64_t kPatienceMs = 1000;
  constexpr int64_t kRoundTrips = 12;  // of two changes of the map, the reports, and the steps before the release
  return monotonic_ms() - closed_since_ms_ > kPatienceMs + kRoundTrips * conditions_.round_trip_ms;
}

// ---- steps

void TransferDriver::advance() {
  if (!layout_.transfer) return;
  const TransferPhase phase = transfer().phase;
  if (phase == TransferPhase::kSettling && !progress_.gives_up && !copier_->has_released() && is_overdue()) {
    progress_.gives_up = true;
    sender_.abandon();
    copier_->forget();
  }
  if (!sender_.is_ready()) return;
  if (phase == TransferPhase::kPlanning) return measure();
  if (phase == TransferPhase::kErasing || phase == TransferPhase::kCancelling) {
    const bool cancels = phase == TransferPhase::kCancelling;
    if (clean_up(transfer().source, !cancels) && cancels && transfer().merges) clean_up(transfer().target, true);
  } else if (progress_.gives_up && !progress_.ended.contains(transfer().source)) {
    cancel_attempt();
  } else if (!progress_.cancelled) {
    copier_->advance(phase == TransferPhase::kAcquired || conditions_.phase_completed);
  }
}

void TransferDriver::measure() {
  if (transfer().slots.size() != 0 || !progress_.position) return;
  TransferRequest request = transfer_request(layout_, transfer().source, Step::kMeasure);
  request.position = *progress_.position;
  sender_.send(transfer().source, request, [this](const TransferReply* reply) {
    if (reply == nullptr) return;
    for (const auto& [slot, bytes] : reply->sizes) bytes_[slot] += bytes;
    progress_.position = reply->position;
    sender_.throttle();
  });
}

// A release may be on its way, also from an earlier leader. The source's log decides which of the two comes first.
void TransferDriver::cancel_attempt() {
  CHECK(transfer().phase == TransferPhase::kSettling && !copier_->has_released(),
        "moving slots rule 4: no cancel follows a known release");
  if (is_mutant(cluster::TransferMutant::kCancelsOnlyInTheMap)) {
    progress_.cancelled = true;
    return;
  }
  const ShardId source = transfer().source;
  sender_.send(source, transfer_request(layout_, source, Step::kCancel), [this, source](const TransferReply* reply) {
    if (reply == nullptr) return;
    progress_.ended.insert(source);
    progress_.cancelled = reply->state.stage != backup::TransferState::Stage::kReleased;
  });
}

// A replica may lag, because it reads the erased keys from its disk. Its report takes up to 300 ms, so the limit on
// slices bounds how far a fast leader gets ahead meanwhile.
bool TransferDriver::take_turn_to_erase() {
  constexpr int64_t kLongestWaitMs = 2000;
  constexpr int64_t kWindowMs = 90;  // just under the interval of tick()
  constexpr unsigned kSlicesPerWindow = 6;
  const int64_t now_ms = monotonic_ms();
  if (!conditions_.phase_completed && now_ms < next_attempt_ms_) return false;
  if (now_ms >= erase_window_end_ms_) {
    erase_window_end_ms_ = now_ms + kWindowMs;
    erased_slices_ = 0;
  }
  if (erased_slices_ == kSlicesPerWindow) return false;
  ++erased_slices_;
  next_attempt_ms_ = now_ms + kLongestWaitMs;
  return true;
}

// Returns true once the shard has left the transfer. Erasing ends with a pass that finds nothing.
bool TransferDriver::clean_up(ShardId shard, bool erases) {
  if (!progress_.ended.contains(shard)) {
    const TransferRequest end = transfer_request(layout_, shard, Step::kEnd);
    const bool drops_target = transfer().phase == TransferPhase::kCancelling && !transfer().merges;
    sender_.send(shard, end, [this, shard, end, drops_target](const TransferReply* reply) {
      const bool postpones = drops_target && sender_.found_full_disk();
      if (postpones) postponed_end_ = end;
      if (reply != nullptr || postpones) progress_.ended.insert(shard);
    });
    return false;
  }
  if (!erases || !progress_.position) return true;
  if (!take_turn_to_erase()) return false;
  TransferRequest request = transfer_request(layout_, shard, Step::kErase);
  request.position = *progress_.position;
  sender_.send(shard, request, [this, from_start = request.position == 0](const TransferReply* reply) {
    if (reply == nullptr) return;
    progress_.position = reply->position || from_start ? reply->position : 0;
    sender_.throttle();
  });
  return false;
}

// Deleting the target of a cancelled split is what frees the space, so it cannot wait for a record of the source. That
// record only ends the subscription to the source's feed. If this driver stops first, the subscription's lease expires.
void TransferDriver::repeat_postponed_end() {
  constexpr int64_t kIntervalMs = 1000;
  if (postponed_end_ && !layout_.shards.contains(postponed_end_->source)) postponed_end_.reset();
  if (!postponed_end_ || monotonic_ms() - end_repeated_ms_ < kIntervalMs) return;
  end_repeated_ms_ = monotonic_ms();
  client_.submit(postponed_end_->source, TransferStep{to_bytes(*postponed_end_)}, strong_within(kIntervalMs),
                 [this, id = postponed_end_->id](std::string_view bytes) {
                   if (postponed_end_ && postponed_end_->id == id && TransferReply::decode(bytes))
                     postponed_end_.reset();
                 });
}

void TransferDriver::count_subscribers() {
  constexpr int64_t kIntervalMs = 1000;
  const auto is_retired = [this](const auto& each) { return layout_.is_retired(each.first); };
  if (monotonic_ms() - counted_ms_ < kIntervalMs || std::ranges::none_of(layout_.shards, is_retired)) return;
  counted_ms_ = monotonic_ms();
  for (const auto& each : layout_.shards) {
    if (!is_retired(each)) continue;
    const TransferStep step{to_bytes(TransferRequest{.step = Step::kCountSubscribers})};
    client_.submit(each.first, step, strong_within(kIntervalMs), [this, id = each.first](std::string_view bytes) {
      const std::optional<TransferReply> reply = TransferReply::decode(bytes);
      if (reply && reply->control.subscribers.empty() && layout_.is_retired(id)) unread_.insert(id);
    });
  }
}

// ---- phases

// Returns false if the phase goes on.
bool TransferDriver::end_phase(cluster::ShardLayout& next) {
  const auto enter_if = [&next](bool condition, TransferPhase phase) {
    if (condition) next.enter(phase);
    return condition;
  };
  const bool completed = conditions_.phase_completed;
  const bool is_erased = !progress_.position;
  switch (transfer().phase) {
    case TransferPhase::kPlanning:
      if (transfer().slots.size() == 0 && progress_.position) return false;
      next.begin_copying(transfer().slots.size() != 0
                             ? transfer().slots.first
                             : halving_slot(layout_.shards.at(transfer().source).slots, bytes_));
      return true;
    case TransferPhase::kCopying:
      return enter_if(
          completed && copier_->is_current() && !conditions_.replicas_move && monotonic_ms() >= next_attempt_ms_,
          TransferPhase::kDraining);
    case TransferPhase::kDraining:
      return enter_if(is_overdue(), TransferPhase::kCopying) || enter_if(completed, TransferPhase::kSettling);
    case TransferPhase::kSettling:
      CHECK(!progress_.cancelled || (progress_.ended.contains(transfer().source) && !copier_->has_released()) ||
                is_mutant(cluster::TransferMutant::kCancelsOnlyInTheMap),
            "moving slots rule 4: only the source's log cancels an attempt");
      return enter_if(progress_.cancelled, TransferPhase::kCopying) ||
             enter_if(copier_->has_acquired(), TransferPhase::kAcquired);
    case TransferPhase::kAcquired:
      return enter_if(completed && copier_->has_acquired(), TransferPhase::kErasing);
    case TransferPhase::kErasing:
    case TransferPhase::kCancelling:
      break;
  }
  const bool drops_target = transfer().phase == TransferPhase::kCancelling && !transfer().merges;
  if (!is_erased && !(drops_target && progress_.ended.contains(transfer().source))) return false;
  next.end_transfer();
  return true;
}

}  // namespace capstan
