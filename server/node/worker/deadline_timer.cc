#include "server/node/worker/deadline_timer.h"

#include <sys/timerfd.h>
#include <unistd.h>

#include "base/check.h"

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

void DeadlineTimer::wake_by(int64_t deadline_ns) {
  if (deadline_ns >= armed_ns_) return;
  armed_ns_ = deadline_ns;
  constexpr int64_t kSecondNs = 1'000'000'000;
  const itimerspec time{{}, {deadline_ns / kSecondNs, deadline_ns % kSecondNs}};
  CHECK(timerfd_settime(descriptor_, TFD_TIMER_ABSTIME, &time, nullptr) == 0);
}

void DeadlineTimer::on_expiry(evutil_socket_t descriptor, short, void* self) {
  uint64_t expirations = 0;
  if (read(descriptor, &expirations, sizeof expirations) > 0) static_cast<DeadlineTimer*>(self)->armed_ns_ = INT64_MAX;
}

}  // namespace capstan
