// Where a starting node gets its cluster map: from its directory, from the cluster that it joins, or from
// --force-new-cluster. A node that is not a member asks by guest calls (cluster/net/guest_call.h):
//
//   map 1 fetch <epoch>     →  is <map> <the caller's host>, if the map is newer; else wait <reason>
//   map 1 join <node line>  →  the same once the map lists the caller; or refused <reason>
//
// A member adds its token and its node line to `fetch`, in case its address has changed. These functions block.
#pragma once

#include <optional>

#include "cluster/map/cluster_map.h"
#include "cluster/membership/founding.h"
#include "cluster/net/links.h"
#include "server/config/settings.h"

namespace capstan {

class Node;

std::string shards_directory(const Settings& settings);
// nullopt: the directory has none.
Result<std::optional<cluster::ClusterMap>> load_map(const Settings& settings);
Result<> store_map(const Settings& settings, const cluster::ClusterMap& map);
// Keeps the last map that listed this node. From then on the node starts only with --force-new-cluster, for an export.
// It then loads and stores that map, and has no links, so its maps cannot reach the cluster.
Result<> mark_removed(const Settings& settings, const cluster::ClusterMap& last);
bool was_removed(const Settings& settings);
// nullopt: the directory has none yet.
Result<std::optional<cluster::Identity>> load_identity(const Settings& settings);
Result<> store_identity(const Settings& settings, const cluster::Identity& identity);
Result<cluster::LinksOptions> links_options(const Settings& settings);

// Before the shards open: fills in the number of shards, the cluster's name and this node's address from the stored
// map, or from a seed's.
Result<SettingsSnapshot> complete_cluster_settings(SettingsSnapshot configured);
// After the shards have recovered. nullopt: the cluster is not bootstrapped yet.
Result<std::optional<cluster::ClusterMap>> starting_map(Node& node, const cluster::Document& document,
                                                        consensus::PeerId disk);

// This node as the map should list it.
cluster::Node advertised_self(const Settings& settings);
std::vector<std::string> fetch_map_request(cluster::Epoch known);
std::vector<std::string> join_request(const Settings& settings);

}  // namespace capstan
