// A run: consecutive STRONG requests of one connection that travel as one transaction with locks (docs/model.md,
// "Runs"). It packs their commands into one task, and gives each request its part of the outcome.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "server/client/pubsub/pubsub.h"
#include "server/execution/request_order.h"
#include "server/execution/task.h"
#include "server/table/router.h"

namespace capstan {

// Whether a request can wait in the Pipeline's queue, and leave it as a part of a run.
enum class Queueing : uint8_t { kNo, kAlone, kInRun };

// A command or MULTI block that has passed all checks and has a place for its reply, but has not been sent.
struct QueuedRequest {
  std::unique_ptr<Task> task;
  EffectOrder::Step step;
  SlotTable::Epoch table_epoch = 0;    // by which it was routed
  bool may_join = true;                // a run
  std::string refusal = {};            // an error reply that it gets instead of running
  PubSub::Published subscribers = {};  // of a publication in a run, on this node

  uint64_t place() const { return task->reply_to.place; }
  // Answers it with an error reply.
  void fail(ClientHost& host, std::string_view error) const;
};

// Whether the task's command may have to be split among the shards.
inline bool may_have_parts(const Task& task) {
  return !task.spans && task.as<OwnedArguments>() != nullptr &&
         (task.spec->scope == Scope::kSplit || task.spec->scope == Scope::kEveryShard);
}

struct PipelineRun {
  static constexpr size_t kMaxBytes = size_t{1} << 20;

  // Whether the request behaves in a run as it does alone, as far as its arguments tell.
  static bool takes(const Task& task, ClientHost& host);
  // Whether one task can stand for both.
  static bool are_alike(const Task& first, const Task& other);
  // Adds a request's options to those of its run. Returns false if they contradict each other.
  static bool merge_options(Consistency& merged, const Consistency& added);

  // Moves the requests' arguments into a new task.
  std::unique_ptr<Task> pack(ClientHost& host, ShardId home);
  // Exchanges the arguments of the requests and of the run. Call it to move them back once the task has ended.
  void swap_arguments(Run& run);
  // Precondition: the arguments are back, and the run has not returned.
  void answer(ClientHost& host, const Run& run, std::string_view replies) const;

  std::vector<QueuedRequest> requests;
};

}  // namespace capstan
