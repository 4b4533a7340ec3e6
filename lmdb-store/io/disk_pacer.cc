#include "lmdb-store/io/disk_pacer.h"

#include <algorithm>
#include <utility>

namespace capstan::lmdb_store {
namespace {

constexpr int64_t kNsPerMs = 1'000'000;
constexpr double kNsPerSecond = 1e9;
constexpr int64_t kPacingWindowNs = 200 * kNsPerMs;
constexpr int64_t kReadQueueNs = 5000 * kNsPerMs;

double per_second(uint64_t cost, int64_t took_ns) {
  return static_cast<double>(cost) * kNsPerSecond / static_cast<double>(std::max<int64_t>(took_ns, 1));
}

int64_t at_cloud_speed_ns(uint64_t cost) {
  return static_cast<int64_t>(static_cast<double>(cost) * kNsPerSecond / DiskPacer::kCloudSpeed);
}

}  // namespace

int64_t DiskPacer::usual_sync_ns() const { return std::ranges::min(last_syncs_ns_); }

// A sync that has waited behind this node's own requests does not show that the disk is slow. Otherwise such delays
// would count as usual, and make the bursts larger, which lengthens the delays again.
void DiskPacer::note_sync(int64_t took_ns, int64_t now_ns) {
  const std::lock_guard lock(mutex_);
  const uint64_t cost = total_cost_ - cost_at_syncs_.front();
  cost_at_syncs_ = {cost_at_syncs_.back(), total_cost_};
  const bool was_queued = usual_sync_ns() > 0 && 2 * at_cloud_speed_ns(cost) >= took_ns;
  const int64_t sample_ns = was_queued ? std::min(took_ns, usual_sync_ns()) : took_ns;
  std::shift_left(last_syncs_ns_.begin(), last_syncs_ns_.end(), 1);
  last_syncs_ns_.back() = sample_ns;
  // The delay of a rare sync is spread over the time since the previous one. Otherwise one sync of 20 ms a second would
  // hold the rate at its minimum.
  const int64_t interval_ns = std::max(now_ns - std::exchange(last_sync_end_ns_, now_ns), kPacingWindowNs);
  note_foreground(took_ns, usual_sync_ns(), double{kPacingWindowNs} / static_cast<double>(interval_ns), now_ns);
}

void DiskPacer::note_read(uint64_t cost, int64_t took_ns, int64_t now_ns) {
  const std::lock_guard lock(mutex_);
  note_foreground(took_ns, at_cloud_speed_ns(cost), 1, now_ns);
  total_cost_ += cost;
  reads_ += cost;
  if (took_ns >= 3 * kNsPerMs)
    slow_reads_end_ns_ = std::clamp(slow_reads_end_ns_ + took_ns, now_ns, now_ns + 2 * kReadQueueNs);
}

uint64_t DiskPacer::reads() {
  const std::lock_guard lock(mutex_);
  return reads_;
}

bool DiskPacer::are_reads_queued(int64_t now_ns) {
  const std::lock_guard lock(mutex_);
  return slow_reads_end_ns_ > now_ns + kReadQueueNs;
}

void DiskPacer::note_foreground(int64_t took_ns, int64_t usual_ns, double weight, int64_t now_ns) {
  constexpr int64_t kHarmlessDelayNs = 10 * kNsPerMs;
  if (took_ns > 3 * usual_ns + kHarmlessDelayNs)
    window_.delayed_ns += static_cast<int64_t>(weight * static_cast<double>(took_ns));
  contended_until_ns_ = now_ns + kPacingWindowNs;
  adapt_rate(now_ns);
}

// A cloud volume is quick up to its limit and then stalls, so the rate approaches the limit in small steps.
void DiskPacer::adapt_rate(int64_t now_ns) {
  const int64_t length_ns = now_ns - window_.start_ns;
  if (length_ns < kPacingWindowNs) return;
  const Window window = std::exchange(window_, {.start_ns = now_ns});
  const double used = per_second(window.cost, length_ns);
  if (used < rate_ / 4) return;  // too little to tell anything about the rate
  if (window.delayed_ns > length_ns / 10) {
    rate_ = std::max(rate_ * 0.75, kMinRate);
  } else if (used > rate_ * 0.7 && now_ns < contended_until_ns_) {
    rate_ *= 1.05;
  }
}

int64_t DiskPacer::reserve(uint64_t cost, bool is_urgent, int64_t now_ns) {
  const std::lock_guard lock(mutex_);
  adapt_rate(now_ns);
  window_.cost += cost;
  total_cost_ += cost;
  if (now_ns >= contended_until_ns_) return now_ns;
  // A caller that was late may catch up a little.
  const int64_t start_ns = std::max(next_start_ns_, now_ns - kPacingWindowNs / 10);
  // Neither urgent work nor one huge value may shut the other work out for long.
  const int64_t latest_ns = is_urgent ? std::max(start_ns, now_ns + kPacingWindowNs / 4) : start_ns + 1000 * kNsPerMs;
  const auto length_ns = static_cast<int64_t>(static_cast<double>(cost) * kNsPerSecond / rate_);
  next_start_ns_ = std::min(start_ns + length_ns, latest_ns);
  return is_urgent ? now_ns : start_ns;
}

// Each burst of a flush ends with two syncs. Where every sync is slow, bursts must be large to make progress.
uint64_t DiskPacer::burst(bool is_urgent, int64_t now_ns) {
  const std::lock_guard lock(mutex_);
  const bool is_paced = !is_urgent && now_ns < contended_until_ns_;
  const double requests = is_paced ? std::max(rate_ / 20, 64.0) : std::max(speed_ / 10, 256.0);
  const double in_ten_syncs = 10 * kCloudSpeed * static_cast<double>(usual_sync_ns()) / kNsPerSecond;
  return static_cast<uint64_t>(std::max(requests, in_ten_syncs));
}

double DiskPacer::rate() {
  const std::lock_guard lock(mutex_);
  return rate_;
}

void DiskPacer::note_flush(uint64_t cost, uint64_t requests, int64_t took_ns, bool was_paced, int64_t now_ns) {
  constexpr uint64_t kMinCost = 64;  // the time of a smaller transaction is that of its syncs
  constexpr uint64_t kSampleCost = 1024;
  constexpr int64_t kRecentNs = 600'000 * kNsPerMs;
  if (cost < kMinCost) return;
  const std::lock_guard lock(mutex_);
  sample_ = was_paced ? Sample() : Sample{sample_.cost + cost, sample_.requests + requests, sample_.took_ns + took_ns};
  if (sample_.cost < kSampleCost) return;
  const Sample sample = std::exchange(sample_, {});
  const double measured = std::clamp(per_second(sample.cost, sample.took_ns), 100.0, kMaxSpeed);
  if (measured < speed_ * 1.1) speed_recent_until_ns_ = now_ns + kRecentNs;
  speed_ = std::min((speed_ + measured) / 2, 2 * speed_);
  // Sequential writes tell nothing against the speed of a default volume.
  const double in_requests =
      std::clamp(per_second(sample.requests, sample.took_ns), std::min(measured, kCloudSpeed), measured);
  request_speed_ = std::min((request_speed_ + in_requests) / 2, 2 * request_speed_);
}

double DiskPacer::request_speed() {
  const std::lock_guard lock(mutex_);
  return request_speed_;
}

double DiskPacer::speed() {
  const std::lock_guard lock(mutex_);
  return speed_;
}

bool DiskPacer::is_speed_recent(int64_t now_ns) {
  const std::lock_guard lock(mutex_);
  return now_ns < speed_recent_until_ns_;
}

}  // namespace capstan::lmdb_store
