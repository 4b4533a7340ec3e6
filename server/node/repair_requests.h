// Sends a CAPSTAN REPAIR request to the shard's leader, on this node or another, and waits for the report. The node
// needs no replica of the shard. Both functions run on the shard's worker.
#pragma once

#include <functional>

#include "server/replication/repair_wire.h"

namespace capstan {

class Worker;

// Calls `done` once, possibly before it returns.
void request_repair(Worker& worker, ShardId shard, bool force, const std::function<void(const RepairReport&)>& done);
// Returns whether the node's message answers such a request. Other repair messages are for the shard's replica.
bool take_repair_answer(Worker& worker, const std::string& node, const RepairMessage& message);

}  // namespace capstan
