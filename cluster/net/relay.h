// A node's service as a relay: it carries the link of two peers that cannot reach each other. The caller is the peer
// that would make the direct connection. On its link to the relay:
//
//   caller → relay ask <target>
//   relay  → relay ticket <target> <ticket>      only if the relay has a stable, direct link to both
//
// The caller then connects to the relay's cluster port and sends the ticket as its first bytes. From there on the relay
// copies bytes to and from the target's cluster port. The two peers run their own handshake and TLS through it, so the
// relay needs no trust. Last, on the new link:
//
//   caller → relay through <relay>
//
// Links sends and receives these messages. Belongs to the thread that runs the event base.
#pragma once

#include <functional>
#include <list>
#include <map>
#include <string>
#include <string_view>

#include "cluster/net/tunnel.h"

namespace capstan::cluster {

inline constexpr std::string_view kRelayMessage = "relay";

class Relay {
 public:
  // Takes over the descriptor of a connection that has no ticket.
  using PassOn = std::function<void(int descriptor, const SocketAddress& from)>;

  // A ticket is valid for `patience_ms`, and a connection has that long for its first bytes.
  Relay(event_base* base, int64_t patience_ms, size_t max_waiting, PassOn pass_on)
      : base_(base), patience_ms_(patience_ms), max_waiting_(max_waiting), pass_on_(std::move(pass_on)) {}
  ~Relay();
  Relay(const Relay&) = delete;
  Relay& operator=(const Relay&) = delete;

  // Returns a ticket for one connection. It replaces the pair's earlier ticket.
  std::string issue_ticket(const std::string& caller, const std::string& target, Endpoint endpoint);
  // Takes over every connection to the cluster port.
  void admit(int descriptor, const SocketAddress& from);
  // Closes the node's tunnels. Their other ends cannot notice its failure, because TCP acknowledges hop by hop.
  void node_lost(std::string_view node);

 private:
  struct Route {
    std::string ticket;  // empty once it is used
    int64_t expires_ms = 0;
    Endpoint endpoint;
    uint64_t attempts = 0;
    std::unique_ptr<Tunnel> tunnel;
  };
  // A connection that has sent nothing yet.
  struct Waiting {
    Relay* relay = nullptr;
    int descriptor = -1;
    SocketAddress from;
    EventHandle readable{nullptr, &event_free};
  };

  static void on_first_bytes(evutil_socket_t, short, void* waiting);
  void inspect(int descriptor, const SocketAddress& from);

  event_base* const base_;
  const int64_t patience_ms_;
  const size_t max_waiting_;
  const PassOn pass_on_;
  std::map<std::pair<std::string, std::string>, Route> routes_;  // by caller and target
  std::list<Waiting> waiting_;
  int64_t expects_until_ms_ = 0;
};

}  // namespace capstan::cluster
