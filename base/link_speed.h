// Estimates the speed of a link as the bytes that it delivers within a period, from a moving average of what has
// arrived. It reads no clock.
//
// A sender that keeps a fixed burst plus bytes() under way fills a fast link, because the estimate doubles with each
// round trip. On a slow link, its queue stays as short as the period plus the time of the burst.
#pragma once

#include <cstdint>

namespace capstan {

class LinkSpeed {
 public:
  uint64_t bytes() const { return bytes_; }

  void note_arrival(uint64_t bytes) { bytes_ += bytes; }
  // Spreads the arrivals since the last call over `elapsed_ms`. So a steady link gives the same estimate, however often
  // this is called. Precondition: neither time is negative, and one is positive.
  void advance(int64_t elapsed_ms, int64_t period_ms) {
    const double kept = static_cast<double>(period_ms) / static_cast<double>(period_ms + elapsed_ms);
    bytes_ = static_cast<uint64_t>(static_cast<double>(bytes_) * kept);
  }

 private:
  uint64_t bytes_ = 0;
};

}  // namespace capstan
