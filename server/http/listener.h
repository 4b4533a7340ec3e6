// The HTTP or HTTPS port of one worker, and its clients.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <memory>
#include <vector>

#include "server/http/event_owner.h"

namespace capstan {
class ClientHost;
}

namespace capstan::http {

class Client;

class Listener {
 public:
  // `host` outlives the listener.
  Listener(ClientHost& host, bool tls);
  ~Listener();

  // Takes the descriptor over.
  void listen_on(int descriptor);

 private:
  static void on_accept(evutil_socket_t socket, short, void* self);
  static void on_second(evutil_socket_t, short, void* self);
  // Returns false if the next client must wait for the next loop iteration.
  bool accept_one(int socket);
  void remove(int descriptor);

  ClientHost& host_;
  const bool tls_;
  uint64_t buffered_bytes_ = 0;                                // of all clients' requests
  size_t refused_clients_ = 0;                                 // that stay until they have been told why
  absl::flat_hash_map<int, std::unique_ptr<Client>> clients_;  // by descriptor
  std::vector<EventOwner<event>> accept_events_;
  EventOwner<event> second_event_;
};

}  // namespace capstan::http
