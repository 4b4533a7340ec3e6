// Where the cluster port listens, and whether that needs a cluster secret.
#pragma once

#include "cluster/net/listener.h"
#include "server/config/settings.h"

namespace capstan {

cluster::ListenOptions peer_listen_options(const Settings& settings);

// Whether `bind` names only loopback addresses.
bool binds_only_loopback(const Settings& settings);

// Whether the cluster port listens beyond loopback without a secret.
bool is_cluster_port_open(const Settings& settings);

// Fails if the cluster port is open, unless `cluster-require-secret` is no.
Result<> check_cluster_port(const Settings& settings);

}  // namespace capstan
