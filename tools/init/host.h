// A node as the command line of `init` names it.
#pragma once

#include "cluster/map/nodes.h"

namespace capstan::tools::init {

// Added to a node's client port.
inline constexpr int kRedirectPortOffset = 1000;
inline constexpr int kHttpPortOffset = 2000;
inline constexpr int kSentinelPortOffset = 20000;

// Parses [NAME=]HOST[:PORT][@ZONE], and throws if it is malformed. The parts of the result need no quoting in a
// configuration file, a certificate or a path.
cluster::Node parse_host(std::string text);
// Parses a DNS name or an IP address that all nodes share, such as a load balancer's. Throws if it is malformed.
std::string parse_shared_name(const std::string& text);
// Calls a node without a name n1, n2 and so on. Throws if its name or one of its ports is taken.
void append_node(std::vector<cluster::Node>& nodes, cluster::Node node);

}  // namespace capstan::tools::init
