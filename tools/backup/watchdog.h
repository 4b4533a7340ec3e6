// Ends a tool that makes no progress, so that a scheduled backup needs no deadline.
#pragma once

#include <condition_variable>
#include <cstdlib>
#include <functional>
#include <mutex>

#include "tools/backup/interrupt.h"

namespace capstan::backup {

// After `timeout` without progress, it requests a stop as SIGTERM does. A tool that hangs in a system call misses that
// request, so a minute later at most the watchdog calls `before_exit` on its own thread and ends the process.
class Watchdog {
 public:
  Watchdog(std::chrono::seconds timeout, const std::function<void()>& before_exit)
      : thread_([this, timeout, before_exit](const std::stop_token& done) { watch(done, timeout, before_exit); }) {}

  void note_progress() { last_progress_ = std::chrono::steady_clock::now(); }
  bool has_expired() const { return expired_; }

 private:
  using Time = std::chrono::steady_clock::time_point;

  void watch(const std::stop_token& done, std::chrono::seconds timeout, const std::function<void()>& before_exit) {
    std::mutex mutex;
    std::unique_lock lock(mutex);
    std::condition_variable_any sleeper;
    const auto is_done = [&] { return done.stop_requested(); };
    while (std::chrono::steady_clock::now() < last_progress_.load() + timeout) {
      if (sleeper.wait_until(lock, done, last_progress_.load() + timeout, is_done)) return;
    }
    expired_ = true;
    stop_requested = true;
    if (sleeper.wait_for(lock, done, std::min(timeout, std::chrono::seconds(60)), is_done)) return;
    before_exit();
    std::_Exit(EXIT_FAILURE);
  }

  std::atomic<Time> last_progress_ = std::chrono::steady_clock::now();
  std::atomic<bool> expired_ = false;
  std::jthread thread_;
};

}  // namespace capstan::backup
