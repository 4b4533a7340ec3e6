#include "server/node/worker/stranded_transfers.h"

#include <atomic>

#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"
#include "server/process/restart.h"

namespace capstan {
namespace {

void return_to_kept_copy(Worker& worker, ShardId shard) {
  static std::atomic_flag has_declined;
  const std::string prefix = "shard " + std::to_string(shard) + ": the state transfer has lost its source";
  if (const std::string_view obstacle = restart_obstacle(); obstacle.empty()) {
    log_warning(prefix + ", so this node restarts to serve its earlier state");
    worker.node().restart(worker);
  } else if (!has_declined.test_and_set()) {
    log_warning(prefix + ", but this node does not restart itself, because " + std::string(obstacle));
  }
}

}  // namespace

// A node that reaches most others may be needed for the majority of another shard.
void watch_stranded_transfers(Worker& worker) {
  if (worker.host().reaches_most_nodes() || worker.node().shutting_down()) return;
  const ShardSet& shards = worker.executor().shards();
  for (const auto& shard : shards.observe()) {
    if (!shard->replica().exists() || shard->serves(Level::kLocal)) continue;
    if (shards.status(*shard).is_transfer_stranded) return return_to_kept_copy(worker, shard->id());
  }
}

}  // namespace capstan
