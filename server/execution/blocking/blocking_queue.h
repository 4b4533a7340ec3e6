// Blocking commands (BLPOP and the like) that found nothing. They wait at the shard's leader, wherever their client
// is, and run again right after the command that gives one of their keys elements. Belongs to the worker.
#pragma once

#include <memory>

#include "server/execution/blocking/blocked_tasks.h"
#include "server/execution/task_runner.h"

namespace capstan {

class BlockingQueue {
 public:
  BlockingQueue(const ExecutorHost& host, const ShardSet& shards, BlockedTasks& blocked, ClientQueues& queues,
                TaskReplies& replies, PendingReplies& pending, TaskRunner& runner)
      : host_(host),
        shards_(shards),
        blocked_(blocked),
        queues_(queues),
        replies_(replies),
        pending_(pending),
        runner_(runner) {}

  // `result` is that of the attempt which found nothing.
  void block(std::unique_ptr<Task> task, const CommandResult& result);
  // Runs the tasks whose keys have got elements. Call it before any other command is evaluated.
  void serve() {
    while (blocked_.any_ready()) serve(*blocked_.next_ready());
  }
  // Runs the tasks that can claim an entry by now, and ends those whose time is up.
  void time_out();
  // These end a task of a local client, or another node's call, unless it has been served.
  void unblock(const ClientShard& key, Unblock how);
  void unblock_call(unsigned node, uint64_t call, Unblock how);
  // The shard's tasks go on at its next leader.
  void leave(ShardId shard);
  // These tasks are admitted again.
  void leave_if(absl::FunctionRef<bool(const Task&)> matches) { put_back(blocked_.take_if(matches)); }
  void on_peer_lost(unsigned node);

 private:
  void serve(const BlockedTasks::Key& key);
  void end(std::unique_ptr<Task> task, Unblock how);
  bool has_room_for_reply(Task& task);
  void defer_behind_lock(const BlockedTasks::Key& key, Shard& shard);
  void fail_abandoned_requests(const Task& task);
  void rerun_copies(const Task& ended);
  void reply(std::unique_ptr<Task> task, CommandResult&& result);
  void put_back(std::vector<std::unique_ptr<Task>> tasks);
  void unblock_queued(Task* task, Unblock how);

  const ExecutorHost& host_;
  const ShardSet& shards_;
  BlockedTasks& blocked_;
  ClientQueues& queues_;
  TaskReplies& replies_;
  PendingReplies& pending_;
  TaskRunner& runner_;
  resp::OutputBuffer reply_;
};

}  // namespace capstan
