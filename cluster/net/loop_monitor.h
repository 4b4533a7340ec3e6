// Tells an event loop that computes, as for a very large command, from one that hangs. Both stay in one iteration, but
// only the first uses CPU time.
#pragma once

#include <atomic>
#include <cstdint>
#include <ctime>
#include <vector>

namespace capstan::cluster {

class LoopMonitor {
 public:
  // An iteration counts as long after `long_ms`. After `limit_ms` it counts as hung even if it uses CPU time.
  LoopMonitor(unsigned loops, int64_t long_ms, int64_t limit_ms)
      : loops_(loops), long_ms_(long_ms), limit_ms_(limit_ms) {}

  // Each loop calls it on its own thread, once per iteration and at least once in `long_ms` while it is idle.
  void iterate(unsigned index);
  // Whether some loop is in a long iteration, and all such loops have computed since the previous call. One thread
  // calls it at regular intervals.
  bool sample(int64_t now_ms);
  // The result of the last sample. Any thread.
  bool computing() const { return computing_.load(std::memory_order_relaxed); }
  int64_t long_ms() const { return long_ms_; }

 private:
  struct alignas(64) Loop {
    std::atomic<uint64_t> iterations{0};
    clockid_t cpu_clock{};  // set before the first iteration is counted
    // As of the last sample.
    uint64_t sampled_iterations = 0;
    int64_t iteration_since_ms = 0;
    int64_t cpu_ns = 0;
  };

  std::vector<Loop> loops_;
  const int64_t long_ms_;
  const int64_t limit_ms_;
  std::atomic<bool> computing_{false};
};

}  // namespace capstan::cluster
