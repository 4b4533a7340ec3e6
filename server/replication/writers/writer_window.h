// Keeps a node's weak writes from outrunning the majority, because its STRONG commands wait until the leader has
// applied them. Writes wait only while earlier ones keep settling, or for `patience_ms` after the last one. A
// larger backlog shrinks by half of what settles. A pure value.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

namespace capstan {

class WriterWindow {
 public:
  void note_settled(uint64_t bytes) { settled_ += bytes; }
  void note_written(uint64_t bytes) { unsettled_ += bytes; }
  bool has_room() const { return unsettled_ <= limit_; }

  // Once per loop iteration. The window is what has settled in the last one or two seconds. Above usual_bytes it is
  // half of that, and after a pause it starts there.
  bool is_full(uint64_t unsettled_bytes, uint64_t usual_bytes, int64_t now_ms, int64_t patience_ms = 1000) {
    constexpr uint64_t kMinBytes = 1 << 20;
    constexpr int64_t kPeriodMs = 1000;
    if (now_ms - period_since_ms_ >= kPeriodMs) {
      period_since_ms_ = now_ms;
      last_period_ = std::exchange(this_period_, 0);
    }
    const uint64_t settled = std::exchange(settled_, 0);
    this_period_ += settled;
    if (unsettled_bytes == 0) last_period_ = std::max(last_period_, usual_bytes);
    if (settled > 0 || unsettled_bytes == 0) settled_ms_ = now_ms;
    const uint64_t recent = last_period_ + this_period_;
    const uint64_t window = std::max({kMinBytes, std::min(recent, usual_bytes), recent / 2});
    limit_ = std::max(window, limit_ - std::min(limit_, settled / 2));
    limit_ = now_ms < settled_ms_ + patience_ms ? std::min(limit_, unsettled_bytes + window) : unsettled_bytes + window;
    unsettled_ = unsettled_bytes;
    return !has_room();
  }

 private:
  uint64_t settled_ = 0;  // since the last call
  uint64_t this_period_ = 0;
  uint64_t last_period_ = 0;
  uint64_t unsettled_ = 0;
  uint64_t limit_ = 0;
  int64_t period_since_ms_ = 0;
  int64_t settled_ms_ = INT64_MIN;
};

}  // namespace capstan
