// Replaces the clocks of clock.h in the whole process, for tests that run on one thread.
#pragma once

#include <cstdint>

namespace capstan {

struct SimulatedTime {
  int64_t wall_ns = 0;
  int64_t steady_ns = 0;  // for monotonic_ns() and boot_ns()
  // For coarse_ms(). Every reading advances it, so that a script uses up its time slice.
  mutable int64_t coarse_ns = 0;
  static constexpr int64_t kCoarseStepNs = 250'000;
};

// The clocks show `*time` until the next call; nullptr selects the system's clocks. Returns the previous argument.
const SimulatedTime* simulate_time(const SimulatedTime* time);

}  // namespace capstan
