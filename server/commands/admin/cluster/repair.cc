#include "server/commands/admin/cluster/repair.h"

#include <memory>
#include <utility>

#include "base/text.h"
#include "server/client/session.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/data/common/arguments.h"
#include "server/node/node.h"
#include "server/node/repair_requests.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

// Moves from worker to worker, one shard at a time.
struct RepairCommand {
  LaterReply later;
  unsigned client_worker = 0;
  bool force = false;
  std::vector<ShardId> shards;
  size_t finished = 0;
  RepairReport total = {};
};

void send_repair_reply(const RepairCommand& command) {
  const RepairReport& total = command.total;
  const std::pair<std::string_view, uint64_t> fields[] = {
      {"shards", command.shards.size()},
      {"compared-replicas", total.compared_replicas},
      {"unavailable-replicas", total.unavailable_replicas},
      {"differing-buckets", total.differing_buckets},
      {"unresolved-buckets", total.unresolved_buckets},
      {"skipped-keys", total.skipped_keys},
      {"repaired-keys", total.repaired_keys},
      {"transferred-bytes", total.bytes},
  };
  if (!total.error.empty())
    return command.later.send(
        encode_error("TRYAGAIN shard " + std::to_string(command.shards[command.finished - 1]) + ": " + total.error));
  command.later.compose([&](resp::Writer& writer) {
    writer.map(std::size(fields));
    for (const auto& [name, value] : fields) write_entry(writer, name, value);
  });
}

void repair_next_shard(Worker& worker, const std::shared_ptr<RepairCommand>& command) {
  if (command->finished == command->shards.size() || !command->total.error.empty()) {
    return worker.post(command->client_worker, [command](Worker&) { send_repair_reply(*command); });
  }
  const ShardId shard_id = command->shards[command->finished];
  worker.post(worker.host().owner(shard_id), [shard_id, command](Worker& owner) {
    request_repair(owner, shard_id, command->force, [&owner, command](const RepairReport& report) {
      command->total.add(report);
      ++command->finished;
      repair_next_shard(owner, command);
    });
  });
}

}  // namespace

Outcome capstan_repair(Call& call) {
  Worker& worker = worker_of(*call.session);
  const bool force = same_word(call.args.back(), "force");
  RepairCommand command{LaterReply(*call.session), worker.index(), force, call.router->table().ids()};
  const size_t shard_arguments = call.args.size() - (force ? 3 : 2);
  if (shard_arguments > 1) return reply_error(call, "ERR syntax error");
  if (shard_arguments == 1) {
    const std::optional<int64_t> number = integer_argument(call, 2);
    if (!number) return Outcome::kDone;
    if (!call.router->table().contains(*number)) return reply_error(call, "ERR there is no such shard");
    command.shards = {static_cast<ShardId>(*number)};
  }
  if (call.node->peers() == nullptr) return reply_error(call, "ERR a single node has no replicas to compare");
  repair_next_shard(worker, std::make_shared<RepairCommand>(std::move(command)));
  return Outcome::kLater;
}

}  // namespace capstan
