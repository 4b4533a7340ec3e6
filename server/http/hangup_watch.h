// A Transport does not read while a request is unanswered, so it misses a client that leaves. A blocked command would
// then take an element for nobody.
#pragma once

#include <functional>

#include "server/http/event_owner.h"

namespace capstan::http {

class HangupWatch {
 public:
  // Calls `check` as soon as the socket is readable, and then at short intervals, because other input may precede the
  // close. `check` must not destroy this object.
  HangupWatch(event_base* base, int descriptor, std::function<void()> check);
  HangupWatch(const HangupWatch&) = delete;

 private:
  static void on_event(evutil_socket_t, short, void* self);

  const std::function<void()> check_;
  const EventOwner<event> readable_;
  const EventOwner<event> timer_;
};

}  // namespace capstan::http
