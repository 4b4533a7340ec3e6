#include "server/node/auto_splitter.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "server/execution/executor.h"
#include "server/execution/resharding/transfer_driver.h"
#include "server/execution/transactions/transaction_manager.h"
#include "server/node/layout_keeper.h"
#include "server/node/load_monitor.h"
#include "server/node/membership/membership.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"

namespace capstan {
namespace {

constexpr int64_t kMinuteMs = 60'000;

// Shard ids are not reused, so each one without slots stands for a cancelled split or a merge.
uint64_t count_undone_splits(const cluster::ShardLayout& layout) {
  const auto is_in_use = [&layout](ShardId id) {
    return layout.shards.contains(id) && layout.shards.at(id).slots.size() != 0;
  };
  const bool creates_shard =
      layout.transfer && layout.shards.contains(layout.transfer->target) && !is_in_use(layout.transfer->target);
  const auto owners = std::ranges::count_if(layout.shards, [&](const auto& each) { return is_in_use(each.first); });
  return layout.next_id - static_cast<uint64_t>(owners) - creates_shard;
}

}  // namespace

AutoSplitter::AutoSplitter(Node& node)
    : node_(node), sender_(node.worker(0).executor().transactions().client(), [this] { measure(); }) {}

// Measuring takes at most half of the time.
void AutoSplitter::tick(int64_t now_ms) {
  follow_operator(now_ms);
  const bool is_outdated = measurement_ && measurement_->slots != node_.slot_table().slots_of(measurement_->shard);
  if (is_outdated || !may_split(now_ms)) {
    sender_.abandon();
    return measurement_.reset();
  }
  if (measurement_ && !measurement_->position) return conclude(*std::exchange(measurement_, std::nullopt), now_ms);
  if (const std::optional<Candidate> candidate = measurement_ ? std::nullopt : largest_candidate(now_ms))
    measurement_ = Measurement{*candidate};
  measure_until_ms_ = now_ms + Worker::kTickMs / 2;
  measure();
}

// Every node does this, because it may lead next. After a restart it cannot tell how long ago a split was undone.
void AutoSplitter::follow_operator(int64_t now_ms) {
  const uint64_t limit = node_.worker(0).settings().shard_split_size;
  const uint64_t undone = count_undone_splits(node_.layouts().layout());
  if (std::exchange(limit_, limit) != limit) {
    paused_until_ms_ = 0;
    refusals_.clear();
    sender_.abandon();
    measurement_.reset();
  }
  if (std::exchange(undone_splits_, undone) >= undone) return;
  paused_until_ms_ = now_ms + 10 * kMinuteMs;
  if (limit != 0) log_info("automatic splits pause for ten minutes after a cancelled split or a merge");
}

// A split that cannot end would only keep the operator from other changes.
bool AutoSplitter::may_split(int64_t now_ms) const {
  if (limit_ == 0 || is_requesting_ || now_ms < paused_until_ms_ || node_.layouts().layout().transfer ||
      node_.shutting_down())
    return false;
  Peers* const peers = node_.peers();
  if (peers == nullptr) return true;
  const MapAgent& agent = peers->membership().agent();
  const auto is_up = [&agent](const cluster::MapNode& member) { return agent.progress_of(member.name) != nullptr; };
  return node_.worker(0).executor().shards().leads(0) && agent.map() && !agent.map()->has_work() &&
         std::ranges::all_of(agent.map()->nodes, is_up);
}

std::optional<AutoSplitter::Candidate> AutoSplitter::largest_candidate(int64_t now_ms) const {
  std::optional<Candidate> largest;
  for (const auto& [id, slots] : node_.slot_table().ranges()) {
    const std::optional<LoadSample> sample = node_.layouts().loads().find(id, slots);
    if (!sample || sample->shrinks || slots.size() == 1) continue;
    const uint64_t bytes = sample->load.bytes;
    const auto refusal = refusals_.find(id);
    const bool is_refused = refusal != refusals_.end() && refusal->second.slots == slots &&
                            now_ms < refusal->second.until_ms && bytes <= refusal->second.bytes + limit_ / 4;
    if (!is_refused && bytes > (largest ? largest->bytes : limit_)) largest = {id, slots, bytes};
  }
  return largest;
}

void AutoSplitter::measure() {
  if (!measurement_ || !measurement_->position || !sender_.is_ready() || monotonic_ms() >= measure_until_ms_) return;
  const TransferRequest request{
      .step = TransferRequest::Step::kMeasure, .owned = measurement_->slots, .position = *measurement_->position};
  sender_.send(measurement_->shard, request, [this](const TransferReply* reply) { take_sizes(reply); });
}

// The obstacle is a standby, a restore, an import or a backup.
void AutoSplitter::take_sizes(const TransferReply* reply) {
  constexpr int64_t kRetryMs = 5000;
  if (reply == nullptr || !reply->obstacle.empty()) {
    refusals_[measurement_->shard] = {*measurement_, monotonic_ms() + kRetryMs};
    return measurement_.reset();
  }
  for (const auto& [slot, bytes] : reply->sizes) measurement_->by_slot[slot] += bytes;
  measurement_->position = reply->position;
}

// Both parts must be worth a shard. That bounds the number of shards by the real data, whatever sizes are reported.
void AutoSplitter::conclude(const Measurement& measured, int64_t now_ms) {
  constexpr uint64_t kSmallestShare = 8;
  const Slot at = halving_slot(measured.slots, measured.by_slot);
  const auto sum = [&measured](Slot first, Slot end) {
    return std::accumulate(measured.by_slot.begin() + first, measured.by_slot.begin() + end, uint64_t{0});
  };
  const uint64_t smaller = std::min(sum(measured.slots.first, at), sum(at, measured.slots.end));
  const Candidate candidate = measured;
  const std::string subject = "shard " + std::to_string(candidate.shard) + " exceeds shard-split-size with " +
                              std::to_string(candidate.bytes) + " bytes";
  if (smaller < limit_ / kSmallestShare) {
    refusals_[candidate.shard] = {candidate, now_ms + 60 * kMinuteMs};
    return log_warning(subject + ", but is not split: one part would have only " + std::to_string(smaller) +
                       " bytes. Look for a large key or hash tag near slot " + std::to_string(at));
  }
  const auto split = [candidate, at](cluster::ShardLayout& layout) -> Result<> {
    if (layout.slot_table()->slots_of(candidate.shard) == candidate.slots)
      return layout.begin_split(candidate.shard, at);
    return Error{ErrorCode::kInvalid, "its slots have changed"};
  };
  is_requesting_ = true;
  node_.layouts().change(split, node_.worker(0).settings().strong_timeout_ms, [=, this](const Result<>& begun) {
    is_requesting_ = false;
    if (begun) return log_info(subject + ", and is split at slot " + std::to_string(at));
    refusals_[candidate.shard] = {candidate, monotonic_ms() + kMinuteMs};
    log_warning(subject + ", but is not split: " + begun.error().message);
  });
}

}  // namespace capstan
