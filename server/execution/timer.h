// One-shot timers on the clock of base/clock.h, which the simulator can drive. They belong to one worker.
#pragma once

#include <algorithm>
#include <map>
#include <utility>

#include "base/clock.h"
#include "server/execution/batch.h"

namespace capstan {

class TimerQueue {
 public:
  // On the monotonic clock; INT64_MAX: no timer runs.
  int64_t next_due_ms() const { return actions_.empty() ? INT64_MAX : actions_.begin()->first.first; }
  // A timer that one of the actions starts waits for the next call.
  void run_due(int64_t now_ms) {
    const Key last(now_ms, started_);
    while (!actions_.empty() && actions_.begin()->first <= last) actions_.extract(actions_.begin()).mapped()();
  }

 private:
  friend class Timer;
  using Key = std::pair<int64_t, uint64_t>;  // the deadline, and a serial number from 1

  std::map<Key, Action> actions_;
  uint64_t started_ = 0;
};

class Timer {
 public:
  explicit Timer(TimerQueue& queue) : queue_(queue) {}
  Timer(const Timer&) = delete;
  ~Timer() { stop(); }

  // Replaces the pending action. The delay is rounded up, so the action never runs early. It may destroy the timer.
  void start(int64_t delay_ms, Action action) {
    stop();
    key_ = {monotonic_ms() + (delay_ms == 0 ? 0 : std::min(delay_ms, INT64_MAX / 2) + 1), ++queue_.started_};
    queue_.actions_.emplace(key_, std::move(action));
  }
  void stop() {
    if (key_.second != 0) queue_.actions_.erase(std::exchange(key_, {}));
  }
  bool is_pending() const { return queue_.actions_.contains(key_); }

 private:
  TimerQueue& queue_;
  TimerQueue::Key key_;
};

}  // namespace capstan
