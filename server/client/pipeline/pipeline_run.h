// A run: consecutive requests of one connection that travel as one transaction with locks (docs/model.md, "Runs").
// It packs their commands into one task, and gives each request its part of the outcome.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "server/execution/request_order.h"
#include "server/execution/task.h"
#include "server/table/router.h"

namespace capstan {

// A command or MULTI block that has passed all checks and has a place for its reply, but has not been sent.
struct QueuedRequest {
  std::unique_ptr<Task> task;
  EffectOrder::Step step;
  SlotTable::Epoch table_epoch = 0;  // by which it was routed
  bool may_join = true;              // a run
  std::string refusal;               // an error reply that it gets instead of running

  // Answers it with an error reply.
  void fail(ClientHost& host, std::string_view error) const;
};

struct PipelineRun {
  static constexpr size_t kMaxCommands = 256;
  static constexpr size_t kMaxBytes = size_t{1} << 20;

  // Whether the command behaves in a run as it does alone, as far as its arguments tell.
  static bool takes(const CommandSpec& spec, Router::Words words, const Router& router);
  static bool takes(const Consistency& consistency);
  // Whether one task can stand for both.
  static bool are_alike(const Task& first, const Task& other);

  // Moves the requests' arguments into a new task.
  std::unique_ptr<Task> pack(ShardId home);
  // Exchanges the arguments of the requests and of the run. Call it to move them back once the task has ended.
  void swap_arguments(Run& run);
  // Precondition: the arguments are back, and the run has not returned.
  void answer(ClientHost& host, const Run& run, std::string_view replies) const;

  std::vector<QueuedRequest> requests;
};

}  // namespace capstan
