#include "server/config/cluster_port.h"

#include <algorithm>

#include "cluster/net/address.h"

namespace capstan {
namespace {

// Without a secret anybody who reaches the port is trusted, so the default `bind` does not widen it needlessly.
bool prefers_own_host(const Settings& settings) {
  const bool unprotected = !settings.cluster || settings.cluster->secret.empty() ||
                           std::ranges::contains(settings.cluster->older_secrets, "");
  return unprotected && settings.bind == Settings().bind && settings.announce_ip.empty();
}

// A node without its own `cluster node` line learns its address from the member that it joins through.
bool has_loopback_address(const cluster::Nodes& nodes) {
  const auto is_loopback = [](const cluster::Node& node) { return cluster::is_loopback_host(node.host); };
  return nodes.self().host.empty() ? std::ranges::all_of(nodes.seeds, is_loopback) : is_loopback(nodes.self());
}

}  // namespace

cluster::ListenOptions peer_listen_options(const Settings& settings) {
  cluster::ListenOptions options{settings.bind, prefers_own_host(settings), settings.cluster_port};
  // A loopback address that the machine lacks must not open the port on all other addresses.
  if (options.prefer_own_host && settings.cluster && has_loopback_address(*settings.cluster)) options.bind.clear();
  return options;
}

// A leading '-' marks an optional address.
bool binds_only_loopback(const Settings& settings) {
  return std::ranges::all_of(settings.bind, [](const std::string& host) {
    return cluster::is_loopback_host(host.substr(host.starts_with('-') ? 1 : 0));
  });
}

bool is_cluster_port_open(const Settings& settings) {
  if (!settings.cluster || !settings.cluster->secret.empty()) return false;
  return !has_loopback_address(*settings.cluster) || !(prefers_own_host(settings) || binds_only_loopback(settings));
}

Result<> check_cluster_port(const Settings& settings) {
  if (!settings.cluster_requires_secret || !is_cluster_port_open(settings)) return {};
  return Error{ErrorCode::kInvalid,
               "the cluster port listens beyond loopback without a cluster secret, so any machine could join and read "
               "all keys. Give all nodes the same cluster-secret-file. In a running cluster, also add `cluster "
               "previous-secret none` until all nodes have the secret (see "
               "docs/reference/security.md#the-cluster-secret). If a firewall admits only the nodes, you can set "
               "`cluster-require-secret no` instead"};
}

}  // namespace capstan
