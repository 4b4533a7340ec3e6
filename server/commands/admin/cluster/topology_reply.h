// Commands that speak of the cluster: what every shard on this node knows is gathered first, then the reply is written.
#pragma once

#include <functional>

#include "server/admin/topology.h"
#include "server/table/command.h"

namespace capstan {

// write(topology, writer) writes one reply, later, on the connection's worker. If it writes none, none is sent.
Outcome reply_from_topology(Call& call, const std::function<void(const Topology&, resp::Writer&)>& write);

}  // namespace capstan
