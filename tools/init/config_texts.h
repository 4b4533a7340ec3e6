// The configuration files that `init` writes. Their paths are those of the Debian package.
#pragma once

#include "cluster/map/nodes.h"

namespace capstan::tools::init {

// The `cluster_lines` of server_config() are one of the first two, and then the others.
std::string bootstrap_lines(std::span<const cluster::Node> nodes, int shards);
std::string join_lines(const cluster::Node& node, std::span<const cluster::Node> members);
std::string site_lines(std::span<const cluster::Node> nodes, const std::string& voter_dc);  // nothing if that is empty
std::string order_lines(const std::string& order);  // only a comment if `order` is empty
std::string scope_lines(const std::string& scope);  // nothing if `scope` is empty
std::string sentinel_lines(const cluster::Node& node, std::string_view master_name, std::string_view password);

// `hosts` are the names and addresses by which clients reach the node.
std::string server_config(const cluster::Node& node, std::span<const std::string> hosts,
                          const std::string& cluster_lines, const std::string& prometheus_hash);
std::string admin_config(std::span<const cluster::Node> nodes, std::string_view password);
std::string prometheus_config();
std::string prometheus_targets(std::span<const cluster::Node> nodes);

std::string join_line(const cluster::Node& member);  // without a line end
std::string http_address(const cluster::Node& node);

}  // namespace capstan::tools::init
