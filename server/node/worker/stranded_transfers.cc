#include "server/node/worker/stranded_transfers.h"

#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"
#include "server/process/restart.h"

namespace capstan {

// A node that reaches most others may be needed for the majority of another shard.
void watch_stranded_transfers(Worker& worker) {
  if (worker.host().reaches_most_nodes() || worker.node().shutting_down()) return;
  const ShardSet& shards = worker.executor().shards();
  for (const auto& shard : shards.observe()) {
    if (!shard->replica().exists() || shard->serves(Level::kLocal)) continue;
    if (!shards.status(*shard).is_transfer_stranded || !restart_keeps_program()) continue;
    log_warning("shard " + std::to_string(shard->id()) +
                ": the state transfer has lost its source, so this node restarts to serve its earlier state");
    return worker.node().restart(worker);
  }
}

}  // namespace capstan
