#include "tools/connection/cluster_nodes.h"

#include "cluster/net/address.h"

namespace capstan::tools {

OtherNodes other_nodes(ServerConnection& server, const ConnectionOptions& entry) {
  cluster::SocketAddress peer;  // the entry may be a name for the IP address that its node announces
  getpeername(server.socket().descriptor(), peer.get(), &peer.size);
  OtherNodes others;
  for (const Json& row : server.call_for_rows({"CAPSTAN", "NODES"})) {
    if (row.at("myself") != 1) {
      others.announced.push_back(entry.at(row.at("address")));
    } else if (row.at("address") != entry.address()) {
      others.usable = row.at("address") == cluster::host_and_port(peer.host(), static_cast<uint16_t>(entry.port));
    }
  }
  return others;
}

}  // namespace capstan::tools
