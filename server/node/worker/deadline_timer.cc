#include "server/node/worker/deadline_timer.h"

#include <sys/timerfd.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"

namespace capstan {

DeadlineTimer::DeadlineTimer(event_base* base)
    : descriptor_(timerfd_create(CLOCK_BOOTTIME, TFD_NONBLOCK | TFD_CLOEXEC)),
      event_(event_new(base, descriptor_, EV_READ | EV_PERSIST, &DeadlineTimer::on_expiry, this)) {
  CHECK(descriptor_ >= 0 && event_ != nullptr && event_add(event_, nullptr) == 0);
}

DeadlineTimer::~DeadlineTimer() {
  event_free(event_);
  close(descriptor_);
}

// Postponing costs a system call, and saves a wake-up. A busy loop needs no wake-up, so it seldom postpones.
void DeadlineTimer::wake_by(int64_t deadline_ns) {
  constexpr int64_t kPostponeAfterNs = 2'000'000;
  if (!has_expired_ && (deadline_ns == armed_ns_ || deadline_ns == INT64_MAX)) return;
  const int64_t now_ns = boot_ns();
  if (!has_expired_ && deadline_ns > armed_ns_ && now_ns - set_at_ns_ < kPostponeAfterNs) return;
  has_expired_ = false;
  armed_ns_ = deadline_ns;
  set_at_ns_ = now_ns;
  constexpr int64_t kSecondNs = 1'000'000'000;
  itimerspec time{};
  if (deadline_ns != INT64_MAX) time.it_value = {deadline_ns / kSecondNs, deadline_ns % kSecondNs};
  CHECK(timerfd_settime(descriptor_, TFD_TIMER_ABSTIME, &time, nullptr) == 0);
}

// The descriptor stays readable until wake_by() sets the timer again, which saves a read.
void DeadlineTimer::on_expiry(evutil_socket_t, short, void* self) {
  static_cast<DeadlineTimer*>(self)->has_expired_ = true;
}

}  // namespace capstan
