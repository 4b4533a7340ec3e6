// CAPSTAN HEALTH SETUP: set-ups that work but are unsafe for production, and the nodes' versions. These are no problems
// in the sense of checks.h: a cluster for development is healthy with them. docs/reference/problems.md lists them.
#pragma once

#include <map>
#include <vector>

#include "cluster/map/cluster_map.h"
#include "server/admin/health/checks.h"
#include "server/admin/health/rows.h"

namespace capstan::health {

// For the manual.
std::vector<Check> setup_checks();

// One row with this node's "version" and "machine", and a problem_row() for each finding.
Rows setup_rows(const NodeReport& report);

// These take the setup_rows() of all nodes, each with the further field "node". `map` is nullptr on a single node.
Rows merge_setup(const Rows& reported, const cluster::MapSnapshot& map);
// By node. Leaves out the nodes that have not answered.
std::map<std::string, std::string> node_versions(const Rows& reported);

}  // namespace capstan::health
