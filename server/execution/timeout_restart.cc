#include "server/execution/timeout_restart.h"

#include "server/execution/forwarding.h"
#include "server/shard/shard.h"

namespace capstan {

// The caller of a task that has blocked may have no deadline that it could extend.
void restart_timeouts(const ExecutorHost& host, const Shard& shard, ClientQueues& queues, Task& task,
                      int64_t since_ms) {
  const auto restart = [&](Task& each) {
    if (each.parked_since_ms == 0 || each.parked_since_ms >= since_ms) return;
    if (each.remote) {
      if (each.has_blocked() || !supports(shard.protocol_version(), Capability::kTransactions)) return;
      encode_running(each, since_ms - each.parked_since_ms, host.peers.to_peer(each.remote->node));
    }
    each.parked_since_ms = since_ms;
  };
  restart(task);
  queues.for_each(ClientShard(task), restart);
}

}  // namespace capstan
