// The id under which clients of Redis Cluster and Redis Sentinel know a node.
#pragma once

#include <string>
#include <string_view>

namespace capstan {

// 40 hex digits, as Redis' node ids; the same on every node of the cluster, and in every start.
std::string node_id(std::string_view cluster_name, std::string_view node_name);

}  // namespace capstan
