#include "server/execution/timeout_restart.h"

#include "server/execution/forwarding.h"
#include "server/shard/shard.h"

namespace capstan {
namespace {

// The caller of a task that has blocked may have no deadline that it could extend.
void restart_timeout(const ExecutorHost& host, const Shard& shard, Task& task, int64_t since_ms) {
  if (task.parked_since_ms == 0 || task.parked_since_ms >= since_ms) return;
  if (task.remote) {
    if (task.has_blocked() || !supports(shard.protocol_version(), Capability::kTransactions)) return;
    encode_running(task, since_ms - task.parked_since_ms, host.peers.to_peer(task.remote->node));
  }
  task.parked_since_ms = since_ms;
}

}  // namespace

void restart_timeouts(const ExecutorHost& host, const Shard& shard, ClientQueues& queues, Task& task,
                      int64_t since_ms) {
  restart_timeout(host, shard, task, since_ms);
  queues.for_each(ClientShard(task), [&](Task& each) { restart_timeout(host, shard, each, since_ms); });
}

void restart_timeouts_behind(const ExecutorHost& host, const Shard& shard, ClientQueues& queues, const Task& task) {
  const int64_t now_ms = host.turn.monotonic_now_ms();
  queues.for_each(ClientShard(task), [&](Task& each) {
    if (now_ms - each.parked_since_ms >= restart_interval_ms(each)) restart_timeout(host, shard, each, now_ms);
  });
}

}  // namespace capstan
