// A run: consecutive STRONG requests of one connection that travel as one transaction with locks
// (docs/internals/model.md, "Runs"). It packs their commands into one task, and gives each request its part of the
// outcome.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "server/client/pipeline/pipeline.h"
#include "server/client/pubsub/pubsub.h"
#include "server/table/router.h"

namespace capstan {

// Answers a request that has not been sent.
void fail_request(ClientHost& host, Task& task, std::string_view error);

// Whether the task's command may have to be split among the shards.
inline bool may_have_parts(const Task& task) {
  return !task.spans && task.as<OwnedArguments>() != nullptr &&
         (task.spec->scope == Scope::kSplit || task.spec->scope == Scope::kEveryShard);
}

struct PipelineRun {
  // Whether the request behaves in a run as it does alone, as far as its arguments tell.
  static bool takes(const Task& task, ClientHost& host);
  // See Pipeline::Host.
  static size_t count_fitting(ClientHost& host, std::span<Pipeline::Request* const> requests, size_t max_commands);

  // Moves the requests' arguments into a new task.
  std::unique_ptr<Task> pack(ClientHost& host);
  // Exchanges the arguments of the requests and of the run. Call it to move them back once the task has ended.
  void swap_arguments(Run& run);
  // Precondition: the arguments are back, and the run has not returned.
  void answer(ClientHost& host, const Run& run, std::string_view replies);

  std::vector<Pipeline::Request> requests;
  std::vector<Published> subscribers = {};  // of each publication, on this node
};

}  // namespace capstan
