#include "server/commands/admin/cluster/maintenance.h"

#include <memory>
#include <utility>

#include "base/text.h"
#include "server/client/session.h"
#include "server/commands/data/common/arguments.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/shard/shard_figures.h"
#include "server/shard/store_maintenance.h"

namespace capstan {
namespace {

struct MaintenanceStats {
  explicit MaintenanceStats(Shard& shard)
      : figures(shard_figures(shard)), accepted_ranges(shard.maintenance().accepted_ranges()) {}
  Figures figures;
  uint64_t accepted_ranges;
};

// A field of the reply: the sum over the shards of what their statistics were before and after.
struct MaintenanceField {
  std::string_view name;
  uint64_t (*of_shard)(const MaintenanceStats& before, const MaintenanceStats& after);
  uint64_t sum = 0;
};
using MaintenanceAction = void (StoreMaintenance::*)(StoreMaintenance::Done);

// Moves from worker to worker, one shard at a time.
struct MaintenanceCommand {
  LaterReply later;
  unsigned client_worker;
  MaintenanceAction action;
  std::vector<MaintenanceField> fields;
  std::vector<ShardId> shards;
  size_t begun = 0;
  std::string error = {};
};

void send_maintenance_reply(const MaintenanceCommand& command) {
  if (!command.error.empty()) return command.later.send(encode_error(command.error));
  command.later.compose([&](resp::Writer& writer) {
    writer.map(command.fields.size());
    for (const MaintenanceField& field : command.fields) {
      writer.bulk(field.name);
      writer.integer(static_cast<int64_t>(field.sum));
    }
  });
}

void maintain_next_shard(Worker& worker, const std::shared_ptr<MaintenanceCommand>& command) {
  if (command->begun == command->shards.size() || !command->error.empty()) {
    return worker.post(command->client_worker, [command](Worker&) { send_maintenance_reply(*command); });
  }
  const ShardId id = command->shards[command->begun++];
  worker.post(worker.host().owner(id), [id, command](Worker& owner) {
    if (owner.executor().shard(id) == nullptr) {
      command->error = closed_shard_error(id);
      return maintain_next_shard(owner, command);
    }
    Shard& target = *owner.executor().shard(id);
    const MaintenanceStats before(target);
    (target.maintenance().*command->action)([&owner, &target, command, before](const Result<>& done) {
      if (!done) command->error = "ERR shard " + std::to_string(target.id()) + ": " + done.error().message;
      for (MaintenanceField& field : command->fields) field.sum += field.of_shard(before, MaintenanceStats(target));
      maintain_next_shard(owner, command);
    });
  });
}

Outcome start_maintenance(Call& call, size_t shard_arguments, MaintenanceAction action,
                          std::vector<MaintenanceField> fields) {
  if (shard_arguments > 1) return reply_syntax_error(call);
  std::vector<ShardId> shards = call.router->table().ids();
  if (shard_arguments == 1) {
    const std::optional<int64_t> number = integer_argument(call, 2);
    if (!number) return Outcome::kDone;
    if (!call.router->table().is_open(*number)) return reply_error(call, "ERR there is no such shard");
    shards = {static_cast<ShardId>(*number)};
  }
  fields.insert(fields.begin(), {"shards", [](auto&, auto&) { return uint64_t{1}; }});
  Worker& worker = worker_of(*call.session);
  MaintenanceCommand command{LaterReply(*call.session), worker.index(), action, std::move(fields), std::move(shards)};
  maintain_next_shard(worker, std::make_shared<MaintenanceCommand>(std::move(command)));
  return Outcome::kLater;
}

}  // namespace

Outcome capstan_scrub(Call& call) {
  if (same_word(call.args.back(), "accept-loss")) {
    return start_maintenance(call, call.args.size() - 3, &StoreMaintenance::accept_losses,
                             {{"accepted-ranges", [](auto& before, auto& after) {
                                 return after.accepted_ranges - before.accepted_ranges;
                               }}});
  }
  if (const bool keeps = same_word(call.args.back(), "keep-copies");
      keeps || same_word(call.args.back(), "drop-copies")) {
    return start_maintenance(call, call.args.size() - 3,
                             keeps ? &StoreMaintenance::keep_copies : &StoreMaintenance::drop_copies,
                             {{"lost-ranges", [](auto&, auto& after) { return after.figures["lmdb_lost_ranges"]; }}});
  }
  return start_maintenance(
      call, call.args.size() - 2, &StoreMaintenance::scrub,
      {{"scrubbed-bytes",
        [](auto& before, auto& after) {
          return after.figures["lmdb_scrubbed_bytes"] - before.figures["lmdb_scrubbed_bytes"];
        }},
       {"salvaged-files",
        [](auto& before, auto& after) { return after.figures["lmdb_salvages"] - before.figures["lmdb_salvages"]; }},
       {"lost-ranges", [](auto&, auto& after) { return after.figures["lmdb_lost_ranges"]; }}});
}

Outcome capstan_compact(Call& call) {
  return start_maintenance(call, call.args.size() - 2, &StoreMaintenance::compact,
                           {{"bytes-before", [](auto& before, auto&) { return before.figures["lmdb_file_bytes"]; }},
                            {"bytes-after", [](auto&, auto& after) { return after.figures["lmdb_file_bytes"]; }}});
}

}  // namespace capstan
