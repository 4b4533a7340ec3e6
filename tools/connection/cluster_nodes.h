// Finds the other nodes of a cluster.
#pragma once

#include "tools/connection/server_connection.h"

namespace capstan::tools {

struct OtherNodes {
  std::vector<ConnectionOptions> announced;
  // Behind a tunnel or NAT, the announced addresses could belong to other servers. So they may be used only if the
  // entry node was reached at its own.
  bool usable = true;
};

// `server` is connected to `entry`.
OtherNodes other_nodes(ServerConnection& server, const ConnectionOptions& entry);

}  // namespace capstan::tools
