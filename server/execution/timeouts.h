// Tells how much time a request has left, and postpones its RequestDeadline for work that it waits for (docs/model.md,
// "Timeouts"). Belongs to the worker.
#pragma once

#include "cluster/net/computations.h"
#include "server/execution/client_queues.h"
#include "server/execution/shard_set.h"

namespace capstan {

class Timeouts {
 public:
  Timeouts(const ExecutorHost& host, const ShardSet& shards, ClientQueues& queues)
      : host_(host), shards_(shards), queues_(queues) {}

  // `computations` outlives the worker's loop.
  void watch(const cluster::Computations& computations) { computations_ = &computations; }
  bool has_computed(std::string_view node, int64_t since_ms) const;

  int64_t waited_ms(const Task& task) const { return host_.turn.monotonic_now_ms() - task.deadline.since_ms(); }
  // These are negative after the deadline.
  int64_t left_ms(const RequestDeadline& deadline, ShardId shard, Level level, bool may_span = false) const;
  int64_t left_ms(const Task& task) const {
    return left_ms(task.deadline, task.shard, task.level(), task.spans || task.invokes_script());
  }
  // Another node's call stops waiting for locks early, so that its error arrives before that node answers UNCERTAIN.
  int64_t lock_time_left_ms(const Task& task) const {
    return left_ms(task) - (task.remote ? std::min(task.deadline.timeout_ms() / 5, RequestDeadline::kGraceMs) : 0);
  }
  // For a request that has used up its time at its connection.
  std::string too_late_error() const;

  // Both also restart the timeouts of the tasks that are queued behind this one, and tell a calling node.
  void postpone(Task& task, int64_t more_ms);
  void note_progress(Task& task, int64_t at_ms) { postpone(task, restart_step_ms(task, at_ms)); }

 private:
  static int64_t restart_step_ms(const Task& task, int64_t at_ms);

  const ExecutorHost& host_;
  const ShardSet& shards_;
  ClientQueues& queues_;
  const cluster::Computations* computations_ = nullptr;
};

}  // namespace capstan
