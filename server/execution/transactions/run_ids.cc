#include "server/execution/transactions/run_ids.h"

#include <set>

#include "server/shard/transactions/branch_commands.h"

namespace capstan {
namespace {

std::span<const TransactionCommand> commands_of(const Task& task, const Run::Identity& request) {
  return task.commands().subspan(request.first_command, request.commands);
}

ShardId home_of(std::span<const TransactionCommand> commands, const Router& router) {
  Router::TransactionRoute route(router);
  for (const TransactionCommand& command : commands) route.add(*command.spec, command.arguments.words());
  return route.route(Router::Reach::kStrong).value().shard;
}

void add_id_call(CommandPlanner& planner, ShardId shard, const Task& task, const Run::Identity& request,
                 const CommandSpec& spec, std::string_view argument) {
  const std::string_view words[] = {spec.name, request.id.client, argument};
  planner.rounds().add(shard, {&spec, kSessionDatabase, task.protocol, false, OwnedArguments(words)});
}

}  // namespace

void claim_ids(const Task& task, CommandPlanner& planner) {
  const Router& router = planner.router();
  for (const Run::Identity& request : task.as<Run>()->identities) {
    const ShardId home = home_of(commands_of(task, request), router);
    // A copy of the request from before the upgrade may still hold the shared name.
    if (const std::string_view lock[] = {kLockKeys.name, request.id.shared_name()}; !lock[1].empty())
      planner.rounds().add(home, {&kLockKeys, kSessionDatabase, task.protocol, false, OwnedArguments(lock)});
    std::set<ShardId> shards{home};
    for (const TransactionCommand& command : commands_of(task, request)) {
      const Router::Words words = command.arguments.words();
      if (command.spec->scope != Scope::kConnection)
        for_each_key(*command.spec, words, [&](size_t i) { shards.insert(router.shard_of(words[i])); });
    }
    const std::string numbers = request.id.encode_claim(request.hash);
    for (const ShardId shard : shards) add_id_call(planner, shard, task, request, kClaimNewId, numbers);
  }
}

void remember_replies(const Task& task, const std::deque<std::string>& replies, size_t first_reply,
                      CommandPlanner& planner) {
  for (const Run::Identity& request : task.as<Run>()->identities) {
    Remembered result{.serial = request.id.serial, .command = request.hash, .protocol = task.protocol};
    for (size_t i = 0; i < request.commands; ++i) {
      result.reply += replies[first_reply + request.first_command + i];
      if (request.is_block) result.reply_ends.push_back(result.reply.size());
    }
    add_id_call(planner, home_of(commands_of(task, request), planner.router()), task, request, kRememberReply,
                result.encode());
  }
}

}  // namespace capstan
