#include "cluster/net/link_health.h"

#include <algorithm>
#include <utility>

namespace capstan::cluster {
namespace {

constexpr size_t kRoundTripSamples = 8;
constexpr int64_t kDistantRoundTripMs = 10;
constexpr int64_t kMinRetransmissionMs = 200;  // Linux's TCP_RTO_MIN
constexpr int64_t kCongestionMemoryMs = 2000;
constexpr int64_t kLossMemoryMs = 10'000;
// One or two come from a brief outage or a repeated SYN, and must not slow the next failover.
constexpr size_t kSamplesOfLossyLink = 3;

}  // namespace

void PacketLoss::add(const TcpSample& tcp, int64_t now_ms) {
  constexpr int64_t kSegmentsPerLoss = 20, kSegmentsPerLossToRecover = 200;
  constexpr int64_t kExcessLosses = 4;
  constexpr int64_t kRecoveryMs = 15'000;
  // An outage counts as one sample, and a sample as at most one excess loss. So a burst does not make a path lossy.
  if (tcp.acknowledged_bytes == previous_.acknowledged_bytes) return;
  const int64_t lost = tcp.lost_segments - previous_.lost_segments;
  const int64_t sent = static_cast<uint32_t>(tcp.sent_segments - previous_.sent_segments);
  if (std::exchange(previous_, tcp).acknowledged_bytes == 0) window_start_ms_ = now_ms;
  if (is_lossy_) {
    excess_ += kSegmentsPerLossToRecover * lost - sent;
    if (now_ms - window_start_ms_ < kRecoveryMs) return;
  } else {
    excess_ = std::max<int64_t>(excess_ + std::min(kSegmentsPerLoss * lost - sent, kSegmentsPerLoss), 0);
    if (excess_ <= kExcessLosses * kSegmentsPerLoss) return;
  }
  is_lossy_ = std::exchange(excess_, 0) > 0;
  window_start_ms_ = now_ms;
}

bool LinkHealth::check(const TcpSample& tcp, bool bulk, int64_t now_ms) {
  const int64_t elapsed_ms = now_ms - std::exchange(checked_ms_, now_ms);
  note_conditions(tcp, bulk, now_ms);
  if (!tcp.unacknowledged || tcp.since_acknowledgement_ms <= elapsed_ms) {
    waited_ms_ = 0;
    return true;
  }
  // After a stall of this process or machine, the unacknowledged data may have left only a moment ago.
  waited_ms_ += std::min(elapsed_ms, silence_ms_ / (kSamplesPerSilence - 1));
  return waited_ms_ < timeout_ms(tcp, now_ms);
}

bool LinkHealth::peer_froze(bool silent) {
  if (!silent) {
    silent_samples_ = 0;
    frozen_ = false;
    return false;
  }
  if (frozen_ || freeze_ms_ == 0) return false;
  // Counting samples leaves out the time in which this node itself was paused, busy or starved.
  const int64_t silent_ms = ++silent_samples_ * silence_ms_ / kSamplesPerSilence;
  // Twice the link's extension: a lost segment holds back all later data, but not later acknowledgements.
  const int64_t extension_ms = 2 * (timeout_ms(previous_, checked_ms_) - silence_ms_);
  frozen_ = silent_ms - extension_ms >= freeze_ms_;
  return frozen_;
}

// A partition also causes retransmissions and a backlog. They count only if the link made progress afterwards.
void LinkHealth::note_conditions(const TcpSample& tcp, bool bulk, int64_t now_ms) {
  if (tcp.acknowledged_bytes > previous_.acknowledged_bytes) {
    if (bulk && previous_bulk_) congestion_.until_ms = now_ms + kCongestionMemoryMs;
    const int64_t losses = std::min(tcp.lost_segments, previous_.lost_segments);
    if (losses > counted_losses_) {
      counted_losses_ = losses;
      loss_times_ms_.push_back(now_ms);
    }
  }
  while (!loss_times_ms_.empty() && now_ms - loss_times_ms_.front() >= kLossMemoryMs) loss_times_ms_.pop_front();
  previous_ = tcp;
  previous_bulk_ = bulk;
}

int64_t LinkHealth::timeout_ms(const TcpSample& tcp, int64_t now_ms) const {
  // The first few pings may all have met a peer that was busy starting.
  const int64_t measured_ms = round_trips_us_.size() == kRoundTripSamples ? round_trip_us() / 1000 : 0;
  const bool distant = std::max(tcp.min_round_trip_ms, measured_ms) >= kDistantRoundTripMs;
  const bool lossy = loss_times_ms_.size() >= kSamplesOfLossyLink;
  if (!distant && !lossy && now_ms >= congestion_.until_ms) return silence_ms_;
  // RFC 6298. The second retransmission waits twice as long as the first.
  const int64_t retransmission_ms =
      tcp.smoothed_round_trip_ms + std::max(kMinRetransmissionMs, 4 * tcp.round_trip_variation_ms);
  return silence_ms_ + 3 * retransmission_ms + tcp.smoothed_round_trip_ms;
}

void LinkHealth::add_round_trip(int64_t microseconds) {
  round_trips_us_.push_back(microseconds);
  if (round_trips_us_.size() > kRoundTripSamples) round_trips_us_.pop_front();
}

int64_t LinkHealth::round_trip_us() const {
  return round_trips_us_.empty() ? 0 : *std::min_element(round_trips_us_.begin(), round_trips_us_.end());
}

}  // namespace capstan::cluster
