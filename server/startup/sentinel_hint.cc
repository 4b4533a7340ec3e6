#include "server/startup/sentinel_hint.h"

#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>

#include "cluster/net/address.h"

namespace capstan {
namespace {

// Only an address of this machine can be bound.
bool is_address_of_this_machine(const std::string& address) {
  addrinfo wanted{};
  wanted.ai_flags = AI_NUMERICHOST;
  wanted.ai_socktype = SOCK_DGRAM;
  addrinfo* found = nullptr;
  if (getaddrinfo(address.c_str(), nullptr, &wanted, &found) != 0) return false;
  const int descriptor = socket(found->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  const bool is_bound = descriptor >= 0 && bind(descriptor, found->ai_addr, found->ai_addrlen) == 0;
  if (descriptor >= 0) close(descriptor);
  freeaddrinfo(found);
  return is_bound;
}

bool may_be_this_node(const Settings& settings, const std::string& host, uint16_t port) {
  const bool has_port = port == settings.port || port == settings.tls_port || port == settings.announce_port ||
                        port == settings.announce_tls_port;
  const bool is_name = !cluster::is_ip_address(host);
  return has_port && (is_name || host == settings.announce_ip || is_address_of_this_machine(host));
}

// The list of nodes has no TLS ports, and a name may stand for any address.
bool may_be_listed_node(const Settings& settings, const std::string& host, uint16_t port) {
  if (!settings.cluster) return false;
  if (!settings.cluster->seeds.empty()) return true;  // it does not know the other nodes yet
  return std::ranges::any_of(settings.cluster->all, [&](const cluster::Node& node) {
    const bool has_name = !cluster::is_ip_address(host) || !cluster::is_ip_address(node.host);
    return (port == node.port || settings.tls_port != 0) && (host == node.host || has_name);
  });
}

}  // namespace

std::optional<std::string> sentinel_hint(const Settings& settings) {
  const std::string& host = settings.sentinel.initial_host;
  const uint16_t port = settings.sentinel.initial_port;
  if (host.empty() || may_be_this_node(settings, host, port) || may_be_listed_node(settings, host, port))
    return std::nullopt;
  return "`sentinel monitor` names " + cluster::host_and_port(host, port) +
         ", which is no node of this cluster, so clients get this cluster's data under that master's name. " +
         std::string(kSentinelAdvice);
}

}  // namespace capstan
