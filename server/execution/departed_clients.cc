// The part of the Executor that ends the requests of clients that have closed their connections.
#include "server/execution/executor.h"

namespace capstan {

void Executor::client_departed(uint64_t client) {
  grouper_.end();
  forwarder_.client_departed(client);
  for (const auto& shard : shards_) {
    queues_.client_departed({client, shard->id()});
    blocking_.unblock({client, shard->id()}, Unblock::kAbandoned);
  }
}

void Executor::abandon_client(uint64_t client) {
  for (const auto& shard : shards_.observe())
    queues_.for_each({client, shard->id()}, [](Task& task) { task.is_abandoned = true; });
  client_departed(client);
}

// Precondition: the task's client has departed.
bool Executor::leaves_with_client(const Task& task) const {
  // A client that sends a command and closes at once loses nothing to a leadership transfer shorter than this.
  constexpr int64_t kGraceMs = 100;
  if (task.is_abandoned && !task.state) return true;
  return timeouts_.stalled_ms(task) >= kGraceMs && admission_.lacks_replica(task);
}

// A blocking command that has waited for its turn must not take an element for a client that has gone meanwhile.
bool Executor::has_left_while_waiting(const Task& task) {
  return task.as<OwnedArguments>() != nullptr && may_block(*task.spec, task.words()) && reply_turns().has_waited(task);
}

}  // namespace capstan
