// A merge frees no memory until its end. This spreads the bytes that may become dirty over its whole time, so that
// writes slow down instead of stopping. A pure value.
#pragma once

#include <algorithm>
#include <cstdint>

namespace capstan {

class MergeCredit {
 public:
  MergeCredit() = default;
  explicit MergeCredit(uint64_t bytes) : total_(static_cast<double>(bytes)), granted_(total_ / 4) {}

  void update(uint64_t dirty_bytes, double progress, int64_t now_ms) {
    constexpr double kShareOfCopying = 0.9;  // the rest is for the final syncs
    constexpr int64_t kLongestWaitMs = 1000;
    if (progress > progress_ && progress_ < 1) {
      granted_ += std::max(total_ * kShareOfCopying - granted_, 0.0) * (progress - progress_) / (1 - progress_);
      progress_ = progress;
    }
    // One large write must not stop the others until the merge has caught up with it.
    const auto dirty = static_cast<double>(dirty_bytes);
    if (dirty > granted_ && dirty < total_ && now_ms - open_ms_ >= kLongestWaitMs)
      granted_ = dirty + (total_ - dirty) / 16;
    open_ms_ = dirty <= granted_ ? now_ms : std::min(open_ms_, now_ms);
  }
  // Writes wait while more than this is dirty.
  uint64_t granted_bytes() const { return static_cast<uint64_t>(granted_); }
  // Writes have waited for seconds, and the end is not near.
  bool is_exhausted(int64_t now_ms) const { return now_ms - open_ms_ >= 3000 && progress_ < 0.9; }

 private:
  double total_ = 0;
  double granted_ = 0;
  double progress_ = 0;
  int64_t open_ms_ = INT64_MAX;  // when writes could last go on
};

}  // namespace capstan
