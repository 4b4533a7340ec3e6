#include "server/http/hangup_watch.h"

#include "base/check.h"

namespace capstan::http {

HangupWatch::HangupWatch(event_base* base, int descriptor, std::function<void()> check)
    : check_(std::move(check)),
      readable_(event_new(base, descriptor, EV_READ, on_event, this), event_free),
      timer_(evtimer_new(base, on_event, this), event_free) {
  CHECK(readable_ && timer_ && event_add(readable_.get(), nullptr) == 0);
}

void HangupWatch::on_event(evutil_socket_t, short, void* self) {
  constexpr timeval kInterval{0, 20'000};
  auto& watch = *static_cast<HangupWatch*>(self);
  CHECK(event_add(watch.timer_.get(), &kInterval) == 0);
  watch.check_();
}

}  // namespace capstan::http
