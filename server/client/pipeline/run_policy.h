// How large a connection's next run may be. After a run has returned, the next one is half as large. That isolates a
// request that cannot be part of a run, and the others still share their commits. If that does not help, the connection
// forms no runs for a while (docs/model.md, "Runs", rule 8). A pure value.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

namespace capstan {

class RunPolicy {
 public:
  static constexpr size_t kMaxCommands = 256;

  // 0 during a pause.
  size_t max_requests(int64_t now_ms) const { return now_ms < paused_until_ms_ ? 0 : max_requests_; }

  void note_success() {
    max_requests_ = std::min(2 * max_requests_, kMaxCommands);
    pauses_ -= pauses_ > 0 ? 1 : 0;
    was_slow_ = false;
  }

  // Returns whether the run's requests may join further runs. The pause grows to 31 times the time that was lost.
  bool note_return(size_t requests, int64_t lost_ms, int64_t now_ms) {
    constexpr int64_t kSlowMs = 100;
    constexpr unsigned kMaxDoublings = 5;
    constexpr int64_t kLongestPauseMs = 5000;
    const bool is_slow_again = was_slow_ && lost_ms >= kSlowMs;
    was_slow_ |= lost_ms >= kSlowMs;
    max_requests_ = std::max(requests / 2, kFewRequests);
    if (requests > kFewRequests && !is_slow_again) return true;
    pauses_ = std::min(pauses_ + 1, kMaxDoublings);
    // One small run that returns between others is no reason for a pause.
    if (pauses_ > 1 || is_slow_again)
      paused_until_ms_ = now_ms + std::min((lost_ms + 1) * ((1 << pauses_) - 1), kLongestPauseMs);
    if (is_slow_again) max_requests_ = kMaxCommands;
    return false;
  }

 private:
  static constexpr size_t kFewRequests = 12;

  size_t max_requests_ = kMaxCommands;
  int64_t paused_until_ms_ = 0;
  unsigned pauses_ = 0;
  bool was_slow_ = false;  // since the last success
};

}  // namespace capstan
