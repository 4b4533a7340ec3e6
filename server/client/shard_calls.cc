#include "server/client/shard_calls.h"

#include <set>

#include "server/client/client_host.h"
#include "server/client/dispatcher.h"
#include "server/execution/executor.h"

namespace capstan {
namespace {

// If no replica is known, this node is asked, and answers why it has none.
std::set<std::string> replica_nodes(ClientHost& owner, ShardId id) {
  if (!owner.settings().cluster) return {"local"};
  std::set<std::string> nodes;
  if (Shard* const shard = owner.executor().shard(id)) {
    for (const ReplicaStatus& replica : owner.executor().shards().status(*shard).replicas) nodes.insert(replica.node);
  }
  if (nodes.empty()) nodes.insert(owner.settings().cluster->me);
  return nodes;
}

}  // namespace

std::unique_ptr<Task> ShardCalls::command(ShardId shard, const std::vector<std::string_view>& arguments,
                                          Consistency consistency, Database database) const {
  const CommandSpec* spec = &command_by_full_name(arguments[0]);
  if (!spec->subcommands.empty()) spec = find_subcommand(*spec, arguments[1]);
  host_.dispatcher().consistency_rules().complete(consistency, *spec, arguments);
  const RequestOrigin origin{{host_.index(), 0, client_, 0}, database};
  return make_task(origin, shard, std::move(consistency), *spec, OwnedArguments(arguments));
}

void ShardCalls::send(std::unique_ptr<Task> task, OnReply on_reply, Submit submit) {
  task->on_done = expect(
      [take = std::move(on_reply)](ClientHost&, Task& done, std::string_view reply) mutable { take(done, reply); });
  if (!submit) return host_.submit_to_owner(std::move(task));
  const unsigned worker = host_.owner(task->shard);
  host_.post(worker, [run = std::move(submit), sent = std::move(task)](ClientHost& owner) mutable {
    run(owner, std::move(sent));
  });
}

// Only the shard's worker knows the replicas, so it is asked for them first.
void ShardCalls::send_to_replicas(ShardId shard, std::function<std::unique_ptr<Task>()> make, OnReplicaReply on_reply) {
  auto ask =
      expect([this, next_task = std::move(make), take = std::move(on_reply)](const std::set<std::string>& nodes) {
        constexpr int64_t kReplicaTimeoutMs = 2000;
        for (const std::string& node : nodes) {
          std::unique_ptr<Task> task = next_task();
          task->arrived_ms = 0;
          task->consistency = {{.level = Level::kLocal, .timeout_ms = kReplicaTimeoutMs}};
          send(std::move(task), std::bind_front(take, node), [node](ClientHost& owner, std::unique_ptr<Task> read) {
            owner.executor().submit_to(node, std::move(read));
          });
        }
      });
  host_.post(host_.owner(shard), [shard, origin = host_.index(), then = std::move(ask)](ClientHost& owner) mutable {
    owner.post(origin,
               [nodes = replica_nodes(owner, shard), run = std::move(then)](ClientHost&) mutable { run(nodes); });
  });
}

void ShardCalls::when_answered(Action then) {
  if (open_->count == 0) return then();
  open_->then = std::move(then);
}

}  // namespace capstan
