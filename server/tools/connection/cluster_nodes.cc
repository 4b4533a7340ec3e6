#include "server/tools/connection/cluster_nodes.h"

namespace capstan::tools {

OtherNodes other_nodes(ServerConnection& server, const ConnectionOptions& entry) {
  OtherNodes others;
  for (const Json& row : server.call_for_rows({"CAPSTAN", "NODES"})) {
    if (row.at("myself") != 1) {
      others.announced.push_back(entry.at(row.at("address")));
    } else if (row.at("address") != entry.address()) {
      others.usable = false;
    }
  }
  return others;
}

}  // namespace capstan::tools
