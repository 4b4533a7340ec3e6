// The directory that `init` writes: the CA and the secrets, a folder for each node, one for the admin machine and one
// for Prometheus (docs/admin.md). The nodes' folders are its only list of nodes.
//
// Each function writes one new directory and returns the nodes in it, or throws and changes nothing.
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

// With `previous`, the cluster keeps the CA, the passwords, the backup key and the shared names of that directory.
// `order` is a value of `pipeline-order`, or empty for the default.
NodeList create_cluster(const std::filesystem::path& directory, const std::filesystem::path& previous,
                        const NodeList& hosts, int shards, const std::string& order, const CertificateOptions& options);
// Adds the folder of a node that joins the running cluster. An empty `order` stands for that of the first node.
NodeList add_host(const std::filesystem::path& directory, const cluster::Node& host, const std::string& order,
                  int days);
// Copies all of `previous`, with a new key and certificate for each node.
NodeList renew_certificates(const std::filesystem::path& directory, const std::filesystem::path& previous,
                            const CertificateOptions& options);

}  // namespace capstan::tools::init
