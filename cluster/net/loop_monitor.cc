#include "cluster/net/loop_monitor.h"

#include <pthread.h>

#include <utility>

#include "base/check.h"

namespace capstan::cluster {
namespace {

// A thread that only wakes to poll uses less between two samples.
constexpr int64_t kLeastComputingNs = 1'000'000;

// Returns 0 if the thread has ended.
int64_t cpu_time_ns(clockid_t clock) {
  timespec time{};
  return clock_gettime(clock, &time) == 0 ? time.tv_sec * 1'000'000'000 + time.tv_nsec : 0;
}

}  // namespace

void LoopMonitor::iterate(unsigned index) {
  Loop& loop = loops_[index];
  const uint64_t iterations = loop.iterations.load(std::memory_order_relaxed);
  if (iterations == 0) CHECK(pthread_getcpuclockid(pthread_self(), &loop.cpu_clock) == 0);
  loop.iterations.store(iterations + 1, std::memory_order_release);
}

bool LoopMonitor::sample(int64_t now_ms) {
  bool computes = false;
  bool hangs = false;
  for (Loop& loop : loops_) {
    const uint64_t iterations = loop.iterations.load(std::memory_order_acquire);
    if (iterations == 0) continue;
    if (std::exchange(loop.sampled_iterations, iterations) != iterations) {
      loop.iteration_since_ms = now_ms;
      continue;
    }
    const int64_t cpu_ns = cpu_time_ns(loop.cpu_clock);
    const bool used_cpu = cpu_ns - std::exchange(loop.cpu_ns, cpu_ns) >= kLeastComputingNs;
    const int64_t elapsed_ms = now_ms - loop.iteration_since_ms;
    if (elapsed_ms < long_ms_) continue;
    computes = true;
    hangs |= !used_cpu || elapsed_ms > limit_ms_;
  }
  computing_.store(computes && !hangs, std::memory_order_relaxed);
  return computing();
}

}  // namespace capstan::cluster
