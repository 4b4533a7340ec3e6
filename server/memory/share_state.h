// The rule that decides whether a client may take more of a share of memory (docs/reference/clients.md, "Taking
// turns").
//
// A client never waits while it stays within its fair part, however much the other clients hold. Beyond that part it
// needs room in the share. Holders may never free their memory, so a waiting client also advances after a delay, which
// grows with the square of the share's excess.
#pragma once

#include <algorithm>
#include <cstdint>

namespace capstan {

struct ShareState {
  uint64_t limit = 0;
  uint64_t used = 0;
  uint64_t holders = 0;  // the other clients that hold a part of `used`

  bool is_full() const { return used >= limit; }
  uint64_t fair_part() const { return limit / (holders + 1); }
  // How long after the previous turn a client may take `wanted` bytes beyond its fair part.
  int64_t wait_ms(uint64_t wanted) const {
    constexpr double kWaitAtTwiceTheLimitMs = 250;
    constexpr double kLongestWaitMs = 60'000;
    if (!is_full()) return 0;
    const double excess = static_cast<double>(used + wanted - limit) / static_cast<double>(limit);
    return 1 + static_cast<int64_t>(std::min(kWaitAtTwiceTheLimitMs * excess * excess, kLongestWaitMs));
  }
};

}  // namespace capstan
