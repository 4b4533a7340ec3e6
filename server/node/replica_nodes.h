// The nodes to ask about every replica of a shard, through Executor::submit_to().
#pragma once

#include <string>
#include <vector>

#include "base/ids.h"

namespace capstan {

class ClientHost;

// Call it on the shard's worker. The result is never empty.
std::vector<std::string> replica_nodes(ClientHost& owner, ShardId shard);

}  // namespace capstan
