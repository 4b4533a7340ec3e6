#include "server/client/batch_receiver.h"

#include "server/client/client_host.h"
#include "server/execution/executor.h"

namespace capstan {
namespace {

using Words = std::span<const std::string_view>;

struct KeyCollector {
  void command(const ForwardedCommand& command, Words words) {
    add(command.shard, command.consistency.level, *command.spec, words);
  }
  void task(const std::unique_ptr<Task>& task) {
    if (task->spans) return;
    task->for_each_command(
        [&](const CommandSpec& spec, Database, Words words) { add(task->shard, task->level(), spec, words); });
  }
  static void reply(const ForwardedReply&, std::string_view) {}
  static void action(Action&) {}

  void add(ShardId id, Level level, const CommandSpec& spec, Words words) {
    Shard* const shard = executor.shard(id);
    if (shard == nullptr || executor.shards().held_elsewhere(id) || is_write_for_leader(*shard, spec.flags, level))
      return;
    prefetcher.add_command(spec, words, [shard](std::string_view) { return shard; });
  }

  Executor& executor;
  CommandPrefetcher& prefetcher;
};

struct Runner {
  void command(const ForwardedCommand& command, Words words) { executor.run_forwarded(command, words); }
  void task(std::unique_ptr<Task>& task) {
    const RequestGrouper::Scope scope = executor.suspend_groups();
    executor.submit(std::move(task));
  }
  void reply(const ForwardedReply& reply, std::string_view bytes) { host.deliver(reply.to, bytes, reply.weight); }
  void action(Action& action) {
    const RequestGrouper::Scope scope = executor.suspend_groups();
    action();
  }

  ClientHost& host;
  Executor& executor;
};

}  // namespace

void BatchReceiver::receive(Batch& batch) {
  constexpr size_t kMessagesAhead = 32;
  Executor& executor = host_.executor();
  Batch::Reader reader(batch);
  while (!reader.is_done()) {
    if (batch.requests() > 1) {
      Batch::Reader(reader).visit(KeyCollector{executor, prefetcher_}, kMessagesAhead);
      prefetcher_.run();
    }
    reader.visit(Runner{host_, executor}, kMessagesAhead);
  }
}

}  // namespace capstan
