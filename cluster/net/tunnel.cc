#include "cluster/net/tunnel.h"

#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "base/check.h"

namespace capstan::cluster {
namespace {

constexpr size_t kTunnelBufferBytes = size_t{256} << 10;
constexpr timeval kTunnelLookupPoll{0, 20'000};  // a finished lookup does not wake the loop

bool has_failed(ssize_t result) { return result < 0 && errno != EAGAIN && errno != EINTR; }

}  // namespace

Tunnel::Tunnel(event_base* base, int descriptor, const Endpoint& target, uint64_t attempt)
    : base_(base),
      attempt_(attempt),
      lookup_(target.host, target.port),
      lookup_poll_(event_new(base, -1, 0, &Tunnel::on_lookup_poll, this), &event_free),
      sockets_{descriptor, -1} {
  CHECK(lookup_poll_ != nullptr);
  connect();
}

void Tunnel::close() {
  CHECK(event_del(lookup_poll_.get()) == 0);
  for (Direction& direction : directions_) direction = {};
  for (int& socket : sockets_) {
    if (socket >= 0) ::close(std::exchange(socket, -1));
  }
}

void Tunnel::on_lookup_poll(evutil_socket_t, short, void* self) { static_cast<Tunnel*>(self)->connect(); }

void Tunnel::connect() {
  if (!lookup_.done()) {
    CHECK(event_add(lookup_poll_.get(), &kTunnelLookupPoll) == 0);
    return;
  }
  const Result<std::vector<SocketAddress>>& addresses = lookup_.addresses();
  if (!addresses) return close();
  const Result<int> connecting = connect_to(addresses.value()[attempt_ % addresses->size()]);
  if (!connecting) return close();
  sockets_[1] = *connecting;
  for (const size_t side : {0, 1}) {
    Direction& direction = directions_[side];
    direction.tunnel = this;
    direction.from = sockets_[side];
    direction.to = sockets_[1 - side];
    direction.readable.reset(event_new(base_, direction.from, EV_READ | EV_PERSIST, &Tunnel::on_ready, &direction));
    direction.writable.reset(event_new(base_, direction.to, EV_WRITE | EV_PERSIST, &Tunnel::on_ready, &direction));
    direction.buffer.resize(kTunnelBufferBytes);
    CHECK(direction.readable != nullptr && direction.writable != nullptr);
    CHECK(event_add(direction.readable.get(), nullptr) == 0);
  }
}

void Tunnel::on_ready(evutil_socket_t, short, void* direction) {
  auto* const ready = static_cast<Direction*>(direction);
  ready->tunnel->copy(*ready);
}

// Nothing is read while bytes are unsent, so TCP's flow control reaches from one end to the other.
void Tunnel::copy(Direction& direction) {
  const bool was_blocked = direction.begin < direction.end;
  if (!was_blocked) {
    const ssize_t received = ::recv(direction.from, direction.buffer.data(), direction.buffer.size(), 0);
    if (received == 0 || has_failed(received)) return close();
    if (received < 0) return;
    direction.begin = 0;
    direction.end = static_cast<size_t>(received);
  }
  const ssize_t sent =
      ::send(direction.to, &direction.buffer[direction.begin], direction.end - direction.begin, MSG_NOSIGNAL);
  if (has_failed(sent)) return close();
  if (sent > 0) direction.begin += static_cast<size_t>(sent);
  const bool blocked = direction.begin < direction.end;
  if (blocked == was_blocked) return;
  CHECK(event_del((blocked ? direction.readable : direction.writable).get()) == 0);
  CHECK(event_add((blocked ? direction.writable : direction.readable).get(), nullptr) == 0);
}

}  // namespace capstan::cluster
