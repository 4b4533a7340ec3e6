// Edits the lists of nodes in files that `init` has written, and that the user may have changed since. All other lines
// stay as they are. Making a change twice gives the same text as making it once.
#pragma once

#include <optional>

#include "cluster/map/nodes.h"

namespace capstan::tools::init {

struct NodeChange {
  cluster::Node node;
  bool is_added = false;              // otherwise it is removed
  std::vector<cluster::Node> others;  // those that stay
};

// The capstan.conf of the node `self`. It keeps naming members, so that the node can rejoin after losing its disk.
std::string edit_server_config(const std::string& text, const std::string& self, const NodeChange& change);
// These return nullopt if the user has rewritten the list so that the change has no obvious place.
std::optional<std::string> edit_admin_config(const std::string& text, const NodeChange& change);
std::optional<std::string> edit_prometheus_targets(const std::string& text, const NodeChange& change);

}  // namespace capstan::tools::init
