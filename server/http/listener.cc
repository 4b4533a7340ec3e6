#include "server/http/listener.h"

#include <event2/bufferevent.h>
#include <event2/http.h>

#include "server/client/client_host.h"
#include "server/config/tls_contexts.h"
#include "server/http/client.h"
#include "server/http/stream.h"

namespace capstan::http {
namespace {

// Refused clients are not counted in maxclients, so few of them may hold a descriptor.
constexpr size_t kMaxRefusedClients = 4;

}  // namespace

Listener::Listener(ClientHost& host, bool tls)
    : host_(host),
      tls_(tls),
      accepted_event_(event_new(host.base(), -1, 0, on_accepted, this), event_free),
      second_event_(event_new(host.base(), -1, EV_PERSIST, on_second, this), event_free),
      server_(evhttp_new(host.base()), evhttp_free) {
  const timeval second{1, 0};
  CHECK(server_ && event_add(second_event_.get(), &second) == 0);
  evhttp_set_allowed_methods(server_.get(), UINT16_MAX);
  evhttp_set_bevcb(server_.get(), on_accept, this);
  evhttp_set_gencb(server_.get(), on_request, this);
}

Listener::~Listener() = default;

void Listener::listen_on(int descriptor) { CHECK(evhttp_accept_socket(server_.get(), descriptor) == 0); }

// libevent 2.1 has no callback for a new connection, only this one just before it. on_accepted() follows in the same
// loop iteration, before anything is read, and finds the connection as the argument of the bufferevent's callbacks.
bufferevent* Listener::on_accept(event_base* base, void* self) {
  auto& listener = *static_cast<Listener*>(self);
  const auto* const tls = listener.tls_ ? listener.host_.settings().tls_contexts->clients.get() : nullptr;
  bufferevent* const stream = new_stream(base, -1, tls, cluster::ConnectionSide::kAccepting);
  bufferevent_incref(stream);
  listener.accepted_.push_back(stream);
  event_active(listener.accepted_event_.get(), 0, 0);
  return stream;
}

void Listener::on_accepted(evutil_socket_t, short, void* self) {
  auto& listener = *static_cast<Listener*>(self);
  for (bufferevent* const stream : std::exchange(listener.accepted_, {})) {
    void* connection = nullptr;
    bufferevent_getcb(stream, nullptr, nullptr, nullptr, &connection);
    if (connection != nullptr) listener.adopt(static_cast<evhttp_connection*>(connection));
    bufferevent_decref(stream);
  }
}

void Listener::adopt(evhttp_connection* connection) {
  const Client& client = *(clients_[connection] = std::make_unique<Client>(host_, connection, buffered_bytes_));
  evhttp_connection_set_closecb(connection, on_close, this);
  if (client.refused() && ++refused_clients_ > kMaxRefusedClients) evhttp_connection_free(connection);
}

void Listener::on_request(evhttp_request* request, void* self) {
  static_cast<Listener*>(self)->clients_.at(evhttp_request_get_connection(request))->serve(request);
}

void Listener::on_close(evhttp_connection* connection, void* self) {
  auto& listener = *static_cast<Listener*>(self);
  listener.refused_clients_ -= listener.clients_.at(connection)->refused();
  listener.clients_.erase(connection);
}

void Listener::on_second(evutil_socket_t, short, void* self) {
  for (const auto& [connection, client] : static_cast<Listener*>(self)->clients_) client->check_timeout();
}

}  // namespace capstan::http
