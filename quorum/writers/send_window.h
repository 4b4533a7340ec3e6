// Limits the bytes that are on their way to one peer to what the link delivers in a short time. Raft entries and
// forwarded commands share the link, so they never queue behind more than that.
//
// One transmission at a time is timed until the peer confirms it. The window grows only by what such a sample has
// shown, and shrinks only after a late confirmation. So an idle link keeps its window for the next burst. A LinkSpeed
// would forget it, and peers confirm too rarely for a slow start with each burst.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

namespace capstan {

class SendWindow {
 public:
  uint64_t bytes() const { return bytes_; }
  bool is_sampling() const { return sample_.has_value(); }

  // `bytes_in_flight` includes the transmission that has just left.
  void begin_sample(uint64_t bytes_in_flight, int64_t now_ms) { sample_ = Sample{bytes_in_flight, now_ms}; }
  // The peer has confirmed the timed transmission, if there is one.
  void end_sample(int64_t now_ms, int64_t round_trip_ms) {
    if (!sample_) return;
    const int64_t target_ms = kQueueMs + 2 * std::min(round_trip_ms, kMaxRoundTripMs);
    const int64_t delay_ms = std::max(now_ms - sample_->sent_ms, target_ms / kMaxGrowth);
    const uint64_t estimate = sample_->bytes * static_cast<uint64_t>(target_ms) / static_cast<uint64_t>(delay_ms);
    bytes_ = std::max(estimate, delay_ms > target_ms ? kMinBytes : bytes_);
    sample_.reset();
  }

 private:
  static constexpr uint64_t kInitialBytes = 64 << 10;
  static constexpr uint64_t kMinBytes = 8 << 10;   // many shards and peers may share one thin link
  static constexpr int64_t kQueueMs = 250;         // a peer may take 100 ms of this to confirm
  static constexpr int64_t kMaxRoundTripMs = 400;  // a longer measurement is probably that of a queue
  static constexpr int64_t kMaxGrowth = 4;         // a traffic shaper passes a short burst at any speed

  struct Sample {
    uint64_t bytes;
    int64_t sent_ms;
  };

  uint64_t bytes_ = kInitialBytes;
  std::optional<Sample> sample_;
};

}  // namespace capstan
