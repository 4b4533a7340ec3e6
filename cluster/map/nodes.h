// The nodes of a cluster as this process knows them: from the configuration, and later from the cluster map
// (cluster_map.h). Plain values; no thread, no I/O.
#pragma once

#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace capstan::cluster {

struct Node {
  std::string name;
  std::string host;   // an address (IPv6 without brackets) or a name
  uint16_t port = 0;  // for clients
  uint16_t cluster_port = 0;
  std::string zone;      // "dc1" or "dc1/rack2"; empty: not said
  bool removed = false;  // it has left the cluster
  std::string_view data_centre() const { return std::string_view(zone).substr(0, zone.find('/')); }
  bool operator==(const Node&) const = default;
};

inline constexpr size_t kMaxNodes = 1024;
inline constexpr uint16_t kClusterPortOffset = 10'000;
inline constexpr uint32_t kDefaultReplicas = 3;

struct Nodes {
  std::string me;
  // The configured nodes in order of their names, this one included, then those that the map has added. A node's
  // position is its number in this process, and never changes.
  std::vector<Node> all;
  std::string cluster_name = "capstan";
  std::string secret;
  std::vector<std::string> older_secrets;        // also valid, the oldest first; an empty one stands for no secret
  uint32_t replicas = kDefaultReplicas;          // of each shard, where there are so many nodes
  std::map<std::string, std::string> placement;  // PlacementPolicy settings, other than a plain number of replicas
  std::vector<Node> seeds;                       // the addresses of `join` lines
  uint64_t map_epoch = 0;                        // 0: no map yet

  // nullptr: no such node, or it was removed.
  const Node* find(std::string_view name) const;
  // Precondition: `me` is in the list.
  const Node& self() const;
};

// What nodes and clusters may be called: 1 to 64 of A-Z a-z 0-9 . _ -
bool is_name(std::string_view text);
// "dc1" or "dc1/rack2", of such names.
bool is_zone(std::string_view text);

// Reads the lines of the configuration, without the word "cluster" before them:
//   me n1 [cluster-port 17001] [zone dc1/a]                      (options only without a node line for it)
//   join 127.0.0.1:7002 [cluster-port 17002]                     (any number; this node then needs no node line)
//   replicas dc1 3 dc2 3, voter-dcs dc1, leader-zone dc1/a       (placement_policy.h)
//   node n1 127.0.0.1:7001 [cluster-port 17001] [zone dc1/a]    (each node once; IPv6: [::1]:7001)
//   name <cluster name>                                          (default "capstan")
//   replicas <count>                                             (of each shard, default 3; the founding decides)
//   secret <secret>                                              (without one, whoever reaches the cluster port may
//   join)
//   previous-secret <secret> | none                              (stays valid during a rotation)
// Words may be quoted as in redis.conf; empty lines and those that begin with # are skipped. The cluster port is the
// port + 10000 unless given. kInvalid: the message says which line is wrong, and what with it, but never a secret.
Result<Nodes> parse_nodes(std::span<const std::string> lines);

}  // namespace capstan::cluster
