#include "server/client/rerouting.h"

#include "server/client/blocked_client.h"
#include "server/client/client_host.h"
#include "server/client/spanning_waits.h"
#include "server/execution/replies/task_replies.h"
#include "server/execution/resharding/slot_use.h"
#include "server/table/key_positions.h"

namespace capstan {

void route_again(ClientHost& host, std::unique_ptr<Task> task) {
  if (task->blocking->probe_waited_ms) return host.spanning_waits().on_probe_misrouted(*task);
  const Result<Router::Route> route = route_of(*task, host.router());
  if (!route) {
    resp::OutputBuffer error;
    refuse_task(*task, error, route.error().message);
    return host.finish_task(std::move(task), error.view());
  }
  task->shard = route->shard;
  const bool blocks = !task->spans && task->as<OwnedArguments>() != nullptr && may_block(*task->spec, task->words());
  if (blocks && !blocked_command_moves(host, *task)) return;
  if (route->spans) make_spanning(*task, host.turn());
  blocks && route->spans ? host.spanning_waits().begin(std::move(task)) : host.submit_to_owner(std::move(task));
}

}  // namespace capstan
