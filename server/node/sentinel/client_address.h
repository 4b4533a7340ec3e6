// Where clients reach a node of the cluster, and whether they are told that it is up.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace capstan {

class Worker;

struct ClientAddress {
  std::string host;
  uint16_t port = 0;
  uint16_t redirect_port = 0;  // 0: the node has none, or has not announced it yet
  uint16_t sentinel_port = 0;  // likewise
  bool tls = false;            // the ports are those for TLS clients

  uint16_t port_for_cluster_clients() const { return redirect_port != 0 ? redirect_port : port; }
};

// Returns nullopt if the cluster has no such node. Precondition: the worker's node is part of a cluster.
// Until a node has announced a TLS port, TLS clients get the port of its `cluster node` line.
std::optional<ClientAddress> client_address(Worker& worker, std::string_view node, bool tls);

// True for this node, and for a connected one that gossip has not declared dead. Same precondition.
bool is_reachable(Worker& worker, std::string_view node);

}  // namespace capstan
