// Wakes an event loop at or before a deadline. libevent's own timers either follow the kernel's tick, which turns 1 ms
// into 4 ms, or cost a system call in every iteration. This one makes a call when the deadline comes closer, and
// only now and then when it moves away.
#pragma once

#include <event2/event.h>

#include <cstdint>

namespace capstan {

class DeadlineTimer {
 public:
  explicit DeadlineTimer(event_base* base);
  DeadlineTimer(const DeadlineTimer&) = delete;
  ~DeadlineTimer();

  // On the clock of boot_ns(). An earlier deadline may stay. Call this before every iteration that waits.
  void wake_by(int64_t deadline_ns);

 private:
  static void on_expiry(evutil_socket_t descriptor, short, void* self);

  const int descriptor_;
  event* const event_;
  int64_t armed_ns_ = INT64_MAX;
  int64_t set_at_ns_ = 0;
  bool has_expired_ = false;
};

}  // namespace capstan
