#include "base/clock.h"

#include <cstdlib>
#include <ctime>
#include <utility>

#include "base/simulated_time.h"
#include "base/wall_clock_control.h"

namespace capstan {
namespace {

const SimulatedTime* simulated_time = nullptr;
// A call through this pointer costs as much as a call into the C library.
int (*read_clock)(clockid_t, timespec*) = clock_gettime;

int read_simulated_clock(clockid_t id, timespec* time) {
  time->tv_nsec = id == CLOCK_REALTIME ? simulated_time->wall_ns : simulated_time->steady_ns;
  if (id == CLOCK_MONOTONIC_COARSE) time->tv_nsec = simulated_time->coarse_ns += SimulatedTime::kCoarseStepNs;
  return 0;
}

int64_t read_ns(clockid_t id) {
  timespec t{};
  read_clock(id, &t);
  return int64_t{t.tv_sec} * 1'000'000'000 + t.tv_nsec;
}

constexpr int64_t kNoAnchor = INT64_MIN;
std::atomic<int64_t> wall_origin_us{kNoAnchor};
std::atomic<int64_t> wall_tolerance_us{0};

}  // namespace

const SimulatedTime* simulate_time(const SimulatedTime* time) {
  read_clock = time != nullptr ? read_simulated_clock : clock_gettime;
  return std::exchange(simulated_time, time);
}

void anchor_wall_clock(int64_t origin_ms, int64_t tolerance_ms) {
  wall_tolerance_us = tolerance_ms * 1000;
  wall_origin_us = origin_ms * 1000;
}

int64_t wall_us() {
  const int64_t system_us = read_ns(CLOCK_REALTIME) / 1'000;
  const int64_t origin_us = wall_origin_us;
  if (origin_us == kNoAnchor) return system_us;
  const int64_t expected_us = origin_us + boot_ns() / 1'000;
  return std::abs(system_us - expected_us) <= wall_tolerance_us ? system_us : expected_us;
}

int64_t wall_ms() { return wall_us() / 1'000; }
int64_t system_wall_ms() { return read_ns(CLOCK_REALTIME) / 1'000'000; }
int64_t monotonic_ns() { return read_ns(CLOCK_MONOTONIC); }
int64_t coarse_ms() { return read_ns(CLOCK_MONOTONIC_COARSE) / 1'000'000; }
int64_t thread_cpu_ns() { return read_ns(CLOCK_THREAD_CPUTIME_ID); }
int64_t boot_ns() { return read_ns(CLOCK_BOOTTIME); }

}  // namespace capstan
