// Decides how much time a request has left (docs/internals/model.md, "Timeouts"). Belongs to the worker. Each worker
// has a copy of the ProgressLog of each connection that has slow requests on this node. Other connections cost nothing.
#pragma once

#include "cluster/net/computations.h"
#include "server/execution/client_queues.h"
#include "server/execution/shard_set.h"

namespace capstan {

// A view of a task, or of a command that has run without one.
struct TimedRequest {
  const RequestOrigin& origin;
  const BasicConsistency& consistency;
  const RequestDeadline& deadline;
  ShardId shard;
  const Task* task;
};
inline TimedRequest timed(const Task& task) { return {task, task.consistency, task.deadline, task.shard, &task}; }

class Timeouts {
 public:
  Timeouts(const ExecutorHost& host, const ShardSet& shards, ClientQueues& queues)
      : host_(host), shards_(shards), queues_(queues) {}

  // `computations` outlives the worker's loop.
  void watch(const cluster::Computations& computations) { computations_ = &computations; }
  bool has_computed(std::string_view node, int64_t since_ms) const;

  // Does nothing if the task has started.
  void start(Task& task) const;
  // The time for which the task has waited, and the part of it since the last progress of its connection.
  int64_t waited_ms(const Task& task) const { return now_ms() - task.deadline.since_ms; }
  int64_t stalled_ms(const Task& task) const { return now_ms() - current_deadline(timed(task)).since_ms; }
  // These are negative after the deadline.
  int64_t left_ms(const TimedRequest& request) const;
  int64_t left_ms(const Task& task) const { return left_ms(timed(task)); }
  // Another node's call stops waiting for locks early, so that its error arrives before that node answers UNCERTAIN.
  int64_t lock_time_left_ms(const Task& task) const {
    return left_ms(task) - (task.remote ? std::min(task.deadline.timeout_ms / 5, RequestDeadline::kGraceMs) : 0);
  }

  // False: no request of the client is too late or dropped.
  bool has_failures(uint64_t client) const { return !logs_.empty() && !log_of(client).failures().empty(); }
  // Whether failed requests of its connection have used up the task's time.
  bool is_too_late(const Task& task) const;
  std::string too_late_error() const;
  // Returns a shard that the STRONG task needs, and that has been out of reach for longer than the default timeout.
  std::optional<ShardId> find_unreachable(const Task& task) const;
  // Whether the task is a write behind a failed request of a client that has gone.
  bool is_dropped(const Task& task) const;

  // Call it before the reply leaves.
  void note_end(const TimedRequest& request, std::string_view reply);
  // Takes what another worker has passed to ReplySink::share_end(). Returns whether it is new.
  bool add_end(uint64_t client, const RequestEnd& end);
  // For the steps of long commands. Both also restart the tasks that are queued behind this one, and tell a calling
  // node.
  void postpone(Task& task, int64_t more_ms);
  void note_progress(Task& task, int64_t at_ms) { postpone(task, restart_step_ms(task, at_ms)); }
  // Call it in every loop iteration.
  void forget_old();

 private:
  int64_t now_ms() const { return host_.turn.monotonic_now_ms(); }
  const ProgressLog& log_of(uint64_t client) const;
  RequestDeadline current_deadline(const TimedRequest& request) const;
  int64_t lost_ms(const TimedRequest& request) const;
  std::optional<ShardId> find_shard(const TimedRequest& request, absl::FunctionRef<bool(ShardId)> matches) const;
  std::optional<ShardId> find_leaderless(const TimedRequest& request) const;
  void describe_failure(const TimedRequest& request, const ErrorClass& error, RequestEnd& end) const;
  int64_t restart_step_ms(const Task& task, int64_t at_ms) const;

  const ExecutorHost& host_;
  const ShardSet& shards_;
  ClientQueues& queues_;
  const cluster::Computations* computations_ = nullptr;
  absl::flat_hash_map<uint64_t, ProgressLog> logs_;  // by client
  int64_t forgot_at_ms_ = 0;
};

}  // namespace capstan
