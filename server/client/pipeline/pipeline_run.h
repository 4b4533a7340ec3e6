// A run: consecutive requests of one connection that travel as one transaction with locks (docs/model.md, "Runs").
// This class packs their commands into one task, and gives each request its part of the outcome.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "server/client/pipeline/effect_order.h"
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

class PipelineRun {
 public:
  static constexpr size_t kMaxCommands = 256;
  static constexpr size_t kMaxBytes = size_t{1} << 20;

  // Whether the command behaves in a run as it does alone, as far as its arguments tell.
  static bool takes(const CommandSpec& spec, Router::Words words, const Router& router);
  static bool takes(const Consistency& consistency);
  // Whether one task can stand for both.
  static bool are_alike(const Task& first, const Task& other);

  explicit PipelineRun(std::vector<QueuedRequest> requests) : requests_(std::move(requests)) {}

  std::vector<QueuedRequest>& requests() { return requests_; }
  // Moves the requests' arguments into a new task.
  std::unique_ptr<Task> pack(ShardId home);
  // Moves them back, once the task has ended.
  void unpack(Task& run);
  // Whether the run has ended without an effect, so that its requests may be sent again.
  static bool has_returned(const Task& run, std::string_view reply);
  // Precondition: unpack(), and the run has not returned.
  void answer(ClientHost& host, const Task& run, std::string_view replies) const;

 private:
  std::vector<QueuedRequest> requests_;
};

}  // namespace capstan
