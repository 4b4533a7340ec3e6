#include "cluster/net/relay.h"

#include <openssl/crypto.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <utility>

#include "base/check.h"
#include "base/clock.h"
#include "cluster/net/handshake.h"

namespace capstan::cluster {
namespace {

constexpr char kTicketMark = '>';  // neither RESP's handshake nor TLS begins with it
constexpr size_t kTicketBytes = 1 + sizeof(Nonce);

}  // namespace

Relay::~Relay() {
  for (Waiting& waiting : waiting_) {
    waiting.readable.reset();
    ::close(waiting.descriptor);
  }
}

std::string Relay::issue_ticket(const std::string& caller, const std::string& target, Endpoint endpoint) {
  Route& route = routes_[{caller, target}];
  const Nonce nonce = random_nonce();
  route.ticket = kTicketMark + std::string(nonce.data(), nonce.size());
  route.expires_ms = expects_until_ms_ = monotonic_ms() + patience_ms_;
  route.endpoint = std::move(endpoint);
  return route.ticket;
}

void Relay::admit(int descriptor, const SocketAddress& from) {
  if (monotonic_ms() >= expects_until_ms_ || waiting_.size() >= max_waiting_) return pass_on_(descriptor, from);
  Waiting& waiting = waiting_.emplace_back(Waiting{this, descriptor, from});
  waiting.readable.reset(event_new(base_, descriptor, EV_READ, &Relay::on_first_bytes, &waiting));
  const timeval patience{patience_ms_ / 1000, patience_ms_ % 1000 * 1000};
  CHECK(waiting.readable != nullptr && event_add(waiting.readable.get(), &patience) == 0);
}

void Relay::on_first_bytes(evutil_socket_t descriptor, short, void* waiting) {
  Relay& relay = *static_cast<Waiting*>(waiting)->relay;
  const SocketAddress from = static_cast<Waiting*>(waiting)->from;
  relay.waiting_.remove_if([waiting](const Waiting& each) { return &each == waiting; });
  relay.inspect(descriptor, from);
}

// A ticket is sent with one call, so it arrives in one segment.
void Relay::inspect(int descriptor, const SocketAddress& from) {
  std::array<char, kTicketBytes> first{};
  if (::recv(descriptor, first.data(), 1, MSG_PEEK) != 1 || first[0] != kTicketMark) return pass_on_(descriptor, from);
  const bool whole = ::recv(descriptor, first.data(), first.size(), 0) == std::ssize(first);
  for (auto& [ends, route] : routes_) {
    if (!whole || route.ticket.empty() || monotonic_ms() >= route.expires_ms) continue;
    if (CRYPTO_memcmp(route.ticket.data(), first.data(), first.size()) != 0) continue;
    route.ticket.clear();
    route.tunnel = std::make_unique<Tunnel>(base_, descriptor, route.endpoint, route.attempts++);
    return;
  }
  ::close(descriptor);
}

void Relay::node_lost(std::string_view node) {
  std::erase_if(routes_, [node](const auto& route) { return route.first.first == node || route.first.second == node; });
}

}  // namespace capstan::cluster
