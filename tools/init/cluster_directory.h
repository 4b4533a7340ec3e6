// The directory that `init` writes: the CA and the secrets, a folder for each node, one for the admin machine and one
// for Prometheus (docs/reference/admin.md). The nodes' folders are its only list of nodes.
//
// Each function does all of its work, or throws and changes nothing. If the process is killed while it changes an
// existing directory, the same call completes the work.
#pragma once

#include <filesystem>

#include "cluster/map/nodes.h"

namespace capstan::tools::init {

using NodeList = std::vector<cluster::Node>;

struct CertificateOptions {
  int days = 730;
  // Every node's certificate is also valid for these hosts, and for those that the existing directory lists.
  std::vector<std::string> shared_names;
};

// Empty strings stand for the defaults.
struct ClusterOptions {
  int shards = 1;
  std::string order;        // a value of `pipeline-order`
  std::string voter_dc;     // by default, all replicas vote
  std::string master_name;  // for Sentinel clients; by default, there is no sentinel port
};

// A change to an existing directory. Paths are relative to it.
struct Update {
  NodeList nodes;  // those whose folders are to be installed
  std::vector<std::string> changed;
  std::vector<std::string> skipped;  // the user has rewritten their lists of nodes
  std::string set_aside = {};        // the new name of a removed node's folder
};

// With `previous`, the cluster keeps the CA, the passwords, the backup key, the shared names and the master's name of
// that directory.
NodeList create_cluster(const std::filesystem::path& directory, const std::filesystem::path& previous,
                        const NodeList& hosts, const ClusterOptions& cluster, const CertificateOptions& options);
// Adds a node that joins the running cluster: its folder, and its address in the other files.
// An empty `order` stands for that of the first node, whose `command-scope` and quorums are copied too.
Update add_host(const std::filesystem::path& directory, const cluster::Node& host, const std::string& order, int days);
// The reverse, for a node that has left the cluster.
Update remove_node(const std::filesystem::path& directory, const std::string& name);
// Gives the directory and every node's folder a new cluster secret.
Update rotate_secret(const std::filesystem::path& directory);
// Copies all of `previous`, with a new key and certificate for each node.
NodeList renew_certificates(const std::filesystem::path& directory, const std::filesystem::path& previous,
                            const CertificateOptions& options);

}  // namespace capstan::tools::init
