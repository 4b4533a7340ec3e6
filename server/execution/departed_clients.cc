#include "server/execution/departed_clients.h"

#include "server/table/key_positions.h"

namespace capstan {

void DepartedClients::note_departure(uint64_t client) {
  grouper_.end();
  forwarder_.client_departed(client);
  for (const auto& shard : shards_) {
    queues_.client_departed({client, shard->id()});
    blocking_.unblock({client, shard->id()}, Unblock::kAbandoned);
  }
}

void DepartedClients::abandon(uint64_t client) {
  for (const auto& shard : shards_.observe())
    queues_.for_each({client, shard->id()}, [](Task& task) { task.is_abandoned = true; });
  note_departure(client);
}

bool DepartedClients::is_abandoned_or_stalled(const Task& task) const {
  // A client that sends a command and closes at once loses nothing to a leadership transfer shorter than this.
  constexpr int64_t kGraceMs = 100;
  if (task.is_abandoned && !task.state) return true;
  return timeouts_.stalled_ms(task) >= kGraceMs && admission_.lacks_replica(task);
}

bool DepartedClients::has_waited_to_block(const Task& task) const {
  return task.as<OwnedArguments>() != nullptr && may_block(*task.spec, task.words()) &&
         replies_.turns().has_waited(task);
}

}  // namespace capstan
