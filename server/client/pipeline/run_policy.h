// How large runs are, and where they go (docs/internals/model.md, "Runs", rules 6 and 8). Pure values.
#pragma once

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <utility>

#include "base/link_speed.h"

namespace capstan {

// After a run has returned, a connection's next one is half as large. That isolates a request that cannot be part of a
// run, and the others still share their commits.
class RunSize {
 public:
  // A run takes up to three commits, and its locks cost other clients something.
  static constexpr unsigned kLeastWaits = 4;
  static constexpr int64_t kUsualCommands = 256;

  size_t max_requests() const { return max_requests_; }
  size_t max_commands() const { return max_commands_; }

  // More requests arrive during a slow commit, so a run may have a command for each millisecond that the last one took.
  void note_commit(int64_t took_ms) {
    max_commands_ = static_cast<size_t>(std::clamp(took_ms, kUsualCommands, 4 * kUsualCommands));
    max_requests_ = std::min(2 * max_requests_, max_commands_);
  }
  // Returns whether the run's requests may join further runs.
  bool note_return(size_t requests) {
    constexpr size_t kFewRequests = 12;
    max_requests_ = std::max(requests / 2, kFewRequests);
    return requests > kFewRequests;
  }

 private:
  size_t max_requests_ = kUsualCommands;
  size_t max_commands_ = kUsualCommands;
};

// A run's replies cross a link at once, so a run of large pops could outlast its timeout. The connection's last writes
// predict the size of the next replies, and show how fast they arrive.
class RunPace {
 public:
  // `bytes` is 0 for a read.
  void note_reply(size_t bytes) {
    expected_bytes_ = std::max(bytes, expected_bytes_ * 7 / 8);
    speed_.note_arrival(bytes);
    has_arrivals_ |= bytes != 0;
  }
  // Call it after a batch of replies.
  void measure(int64_t period_ms, int64_t now_ms) {
    if (!std::exchange(has_arrivals_, false)) return;
    speed_.advance(now_ms - std::exchange(measured_ms_, now_ms) + 1, period_ms);
  }
  size_t bytes_per_period() const { return speed_.bytes(); }
  size_t requests_in(size_t bytes) const { return bytes / (expected_bytes_ + 1); }

 private:
  size_t expected_bytes_ = 0;
  LinkSpeed speed_;
  bool has_arrivals_ = false;  // since measured_ms_
  int64_t measured_ms_ = 0;
};

// A nearby home shard spreads the coordination and saves a hop. But runs at different homes abort each other on a hot
// key, while runs at one home wait and then merge. So after frequent conflicts, a worker uses shard 0 for a while.
class RunHomes {
 public:
  bool shares_home(int64_t now_ms) const { return now_ms < shares_home_until_ms_; }

  // A run has ended after it had lost so many attempts. One that has returned may have lost more at another node.
  void note_run(unsigned conflicts, bool has_returned, int64_t now_ms) {
    constexpr int kTooManyLosses = 4;
    constexpr int64_t kSharedHomeMs = 10'000;
    for (; conflicts > 0; --conflicts) lost_attempts_ = static_cast<uint16_t>(lost_attempts_ << 1 | 1);
    lost_attempts_ = static_cast<uint16_t>(lost_attempts_ << 1);
    if (std::popcount(lost_attempts_) < kTooManyLosses && !has_returned) return;
    lost_attempts_ = 0;
    shares_home_until_ms_ = now_ms + kSharedHomeMs;
  }

 private:
  uint16_t lost_attempts_ = 0;  // one bit for each of the last 16
  int64_t shares_home_until_ms_ = 0;
};

}  // namespace capstan
