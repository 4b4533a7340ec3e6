#include "server/http/listener.h"

#include <sys/socket.h>
#include <unistd.h>

#include "server/client/client_host.h"
#include "server/http/client.h"

namespace capstan::http {
namespace {

// Refused clients are not counted in maxclients, so few of them may hold a descriptor.
constexpr size_t kMaxRefusedClients = 4;
constexpr int kAcceptsPerIteration = 64;

}  // namespace

Listener::Listener(ClientHost& host, bool tls)
    : host_(host), tls_(tls), second_event_(event_new(host.base(), -1, EV_PERSIST, on_second, this), event_free) {
  const timeval second{1, 0};
  CHECK(second_event_ && event_add(second_event_.get(), &second) == 0);
}

Listener::~Listener() {
  for (EventOwner<event>& accept_event : accept_events_) {
    const int descriptor = event_get_fd(accept_event.get());
    accept_event.reset();
    close(descriptor);
  }
}

void Listener::listen_on(int descriptor) {
  accept_events_.emplace_back(event_new(host_.base(), descriptor, EV_READ | EV_PERSIST, on_accept, this), event_free);
  CHECK(accept_events_.back() && event_add(accept_events_.back().get(), nullptr) == 0);
}

void Listener::on_accept(evutil_socket_t socket, short, void* self) {
  for (int i = 0; i < kAcceptsPerIteration; ++i) {
    if (!static_cast<Listener*>(self)->accept_one(socket)) return;
  }
}

bool Listener::accept_one(int socket) {
  const int descriptor = accept4(socket, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
  if (descriptor < 0) return false;
  const auto on_end = [this, descriptor] { remove(descriptor); };
  const Client& client =
      *(clients_[descriptor] = std::make_unique<Client>(host_, descriptor, tls_, buffered_bytes_, on_end));
  // A displaced connection keeps its descriptor until the end of the loop iteration.
  const bool may_have_displaced = client.is_in_reserve();
  if (client.refused() && ++refused_clients_ > kMaxRefusedClients) remove(descriptor);
  return !may_have_displaced;
}

void Listener::remove(int descriptor) {
  refused_clients_ -= clients_.at(descriptor)->refused();
  clients_.erase(descriptor);
}

void Listener::on_second(evutil_socket_t, short, void* self) {
  for (const auto& [descriptor, client] : static_cast<Listener*>(self)->clients_) client->check_timeout();
}

}  // namespace capstan::http
