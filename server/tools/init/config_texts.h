// The configuration files that `init` writes. Their paths are those of the Debian package.
#pragma once

#include "cluster/map/nodes.h"

namespace capstan::tools::init {

// Each returns the `membership` of server_config().
std::string bootstrap_lines(std::span<const cluster::Node> nodes, int shards);
std::string join_lines(const cluster::Node& node, std::span<const cluster::Node> members);

// `hosts` are the names and addresses by which clients reach the node.
std::string server_config(const cluster::Node& node, std::span<const std::string> hosts, const std::string& membership,
                          const std::string& prometheus_hash);
std::string admin_config(std::span<const cluster::Node> nodes, std::string_view password);
std::string prometheus_config(std::span<const cluster::Node> nodes);

std::string http_address(const cluster::Node& node);

}  // namespace capstan::tools::init
