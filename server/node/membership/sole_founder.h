// A node that lists only itself cannot tell a new cluster from one that has grown and whose first node has lost its
// disk. So it creates a cluster only from a single node's data, or if the operator has put the file `new-cluster` in
// its directory. Unlike a directive or a flag, that file is lost together with the disk.
#pragma once

#include "base/result.h"
#include "server/config/settings.h"

namespace capstan {

// Call it after outdated data is set aside, and before the shards are created.
Result<> check_sole_founder(const Settings& settings);
// Call it once the node has started, so that the file permits only one cluster.
Result<> remove_new_cluster_file(const Settings& settings);

}  // namespace capstan
