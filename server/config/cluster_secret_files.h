// The files of the cluster secrets, which SIGHUP reads again (docs/reference/security.md, "Rotating the cluster
// secret").
#pragma once

#include <span>
#include <string>

#include "cluster/map/nodes.h"

namespace capstan {

struct ClusterSecretFiles {
  // Empty if the configuration has the secret itself, or none.
  std::string current;
  std::string previous;

  // Parses the `cluster` lines, and gives the result the secrets that a start would read now.
  Result<cluster::Nodes> read(std::span<const std::string> cluster_lines) const;
};

}  // namespace capstan
