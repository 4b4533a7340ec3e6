// Tasks that cannot run yet, in one queue per client and shard (rule 2 of request_order.h). Belongs to the worker.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <list>
#include <memory>
#include <vector>

#include "server/execution/task.h"

namespace capstan {

class ClientQueues {
 public:
  bool contains(const ClientShard& key) const { return !queues_.empty() && queues_.contains(key); }
  size_t tasks() const { return tasks_; }
  size_t bytes() const { return bytes_; }  // the sum of Task::argument_bytes
  void clear() { queues_.clear(); }

  // Returns true if the task is the first of its queue. The caller then says with a method below what it waits for.
  bool push(std::unique_ptr<Task> task);
  // Puts back a task that has had no effect, at its place in the client's order. It waits for wake().
  void put_back(std::unique_ptr<Task> task, int64_t now_ms);
  // Returns nullptr if the queue is gone, or waits for rows or for an answer.
  Task* runnable_front(const ClientShard& key);
  std::unique_ptr<Task> pop(const ClientShard& key);
  // Both return nullptr if there is no such task.
  Task* back(const ClientShard& key);
  Task* find_if(absl::FunctionRef<bool(const Task&)> matches);
  void for_each(const ClientShard& key, absl::FunctionRef<void(Task&)> visit);
  void client_departed(const ClientShard& key);

  // --- what a queue waits for
  void retry_soon(const ClientShard& key) { ready_.push_back(key); }
  // For a leader, a quorum or a more recent state: until the next wake().
  void sleep(const ClientShard& key);
  void wake();
  // For rows from the disk.
  void begin_fetch(const ClientShard& key) { queues_[key].fetching = true; }
  void end_fetch(const ClientShard& key);
  // For the answer to an earlier request. A former leader or a transaction may send it back, and it then runs first.
  void expect_answer(const ClientShard& key) { ++queues_[key].expected_answers; }
  void answer_came(const ClientShard& key);

  bool any_ready() const { return !ready_.empty(); }
  // Calls `run` for each queue that is ready now. A queue may come more than once.
  void drain_ready(absl::FunctionRef<void(const ClientShard&)> run);

 private:
  struct Queue {
    std::list<std::unique_ptr<Task>> tasks;
    bool fetching = false;
    bool asleep = false;
    unsigned expected_answers = 0;
  };

  absl::flat_hash_map<ClientShard, Queue> queues_;
  std::vector<ClientShard> ready_;
  std::vector<ClientShard> running_;
  std::vector<ClientShard> asleep_;
  size_t tasks_ = 0;
  size_t bytes_ = 0;
};

}  // namespace capstan
