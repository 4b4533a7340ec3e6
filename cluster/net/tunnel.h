// Copies bytes between two sockets in both directions, with a bounded buffer for each. The second socket is connected
// here. Belongs to the thread that runs the event base.
#pragma once

#include <event2/event.h>

#include <array>
#include <memory>
#include <optional>
#include <vector>

#include "cluster/net/address.h"

namespace capstan::cluster {

using EventHandle = std::unique_ptr<event, decltype(&event_free)>;

class Tunnel {
 public:
  // Takes over the descriptor. `attempt` chooses among the addresses of the target's host.
  Tunnel(event_base* base, int descriptor, const Endpoint& target, uint64_t attempt);
  ~Tunnel() { close(); }
  Tunnel(const Tunnel&) = delete;
  Tunnel& operator=(const Tunnel&) = delete;

  void close();

 private:
  struct Direction {
    Tunnel* tunnel = nullptr;
    int from = -1;
    int to = -1;
    EventHandle readable{nullptr, &event_free};
    EventHandle writable{nullptr, &event_free};
    std::vector<char> buffer;
    size_t begin = 0;  // buffer[begin, end) is unsent
    size_t end = 0;
  };

  static void on_lookup_poll(evutil_socket_t, short, void* self);
  static void on_ready(evutil_socket_t, short, void* direction);
  void connect();
  void copy(Direction& direction);

  event_base* const base_;
  const uint64_t attempt_;
  const Lookup lookup_;
  EventHandle lookup_poll_;
  std::array<int, 2> sockets_;
  std::array<Direction, 2> directions_;
};

}  // namespace capstan::cluster
