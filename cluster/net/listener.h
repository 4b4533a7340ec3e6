// The listening sockets of the peer port. Belongs to the thread that runs the event base.
#pragma once

#include <event2/event.h>

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "base/result.h"
#include "cluster/net/address.h"

namespace capstan::cluster {

struct ListenOptions {
  // As the `bind` directive: "*" and "::*" are wildcards, and an address after "-" may be missing on this machine.
  std::vector<std::string> bind;
  // Use `bind` only if the node's own host is not an address of this machine.
  bool prefer_own_host = false;
  uint16_t port = 0;  // 0: the node's own cluster port
};

class Listener {
 public:
  // Takes over the descriptor.
  using Accept = std::function<void(int descriptor, const SocketAddress& from)>;
  using Report = std::function<void(const std::string& problem)>;

  Listener(event_base* base, Accept accept, Report report);
  ~Listener();
  Listener(const Listener&) = delete;
  Listener& operator=(const Listener&) = delete;

  // Listens on `options.bind`, and on the node's own host if this machine has that address. With an empty `bind` it
  // must have it. May wait for the resolver. kExists: the port is in use.
  Result<> open(const ListenOptions& options, const Endpoint& own);

 private:
  static void on_readable(evutil_socket_t descriptor, short, void* self);
  static void on_resume(evutil_socket_t, short, void* self);
  Result<> listen_on(const std::string& host, uint16_t port);
  void pause();

  event_base* const base_;
  const Accept accept_;
  const Report report_;
  event* const resume_;
  std::vector<event*> sockets_;
};

}  // namespace capstan::cluster
