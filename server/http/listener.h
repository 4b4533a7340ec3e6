// The HTTP or HTTPS port of one worker: an evhttp server on the worker's event loop, and its clients.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <memory>
#include <vector>

#include "server/http/event_owner.h"

struct bufferevent;
struct evhttp;
struct evhttp_connection;
struct evhttp_request;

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
  static bufferevent* on_accept(event_base* base, void* self);
  static void on_accepted(evutil_socket_t, short, void* self);
  static void on_request(evhttp_request* request, void* self);
  static void on_close(evhttp_connection* connection, void* self);
  static void on_second(evutil_socket_t, short, void* self);
  void adopt(evhttp_connection* connection);

  ClientHost& host_;
  const bool tls_;
  std::vector<bufferevent*> accepted_;  // each with a reference, until on_accepted()
  uint64_t buffered_bytes_ = 0;         // of all clients' requests
  size_t refused_clients_ = 0;          // that stay until they have been told why
  absl::flat_hash_map<evhttp_connection*, std::unique_ptr<Client>> clients_;
  EventOwner<event> accepted_event_;
  EventOwner<event> second_event_;
  EventOwner<evhttp> server_;  // last: freeing it closes the clients
};

}  // namespace capstan::http
