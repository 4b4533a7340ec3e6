#include "server/execution/client_queues.h"

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace capstan {

// A request that has waited at its connection goes before the later ones that have passed it, unless they are at work.
bool ClientQueues::push(std::unique_ptr<Task> task) {
  ++tasks_;
  bytes_ += task->argument_bytes;
  Queue& queue = queues_[ClientShard(*task)];
  auto next = queue.tasks.end();
  const auto is_later = [&task](const Task& other) {
    return other.reply_to.place > task->reply_to.place && !other.state;
  };
  while (task->was_queued && !queue.fetching && next != queue.tasks.begin() && is_later(**std::prev(next))) --next;
  const bool is_first = next == queue.tasks.begin() && queue.expected_answers == 0;
  queue.tasks.insert(next, std::move(task));
  return is_first;
}

void ClientQueues::put_back(std::unique_ptr<Task> task, int64_t now_ms) {
  const ClientShard key(*task);
  // Time spent waiting for elements does not count towards the timeout.
  if (task->has_blocked()) task->deadline.since_ms = now_ms;
  task->deadline.grace_end_ms = 0;
  ++tasks_;
  bytes_ += task->argument_bytes;
  auto& waiting = queues_[key].tasks;
  const auto next = std::find_if(waiting.begin(), waiting.end(),
                                 [&task](const auto& other) { return other->reply_to.place > task->reply_to.place; });
  waiting.insert(next, std::move(task));
  sleep(key);
}

Task* ClientQueues::runnable_front(const ClientShard& key) {
  const auto queue = queues_.find(key);
  if (queue == queues_.end() || queue->second.fetching || queue->second.expected_answers > 0) return nullptr;
  CHECK(!queue->second.tasks.empty());
  return queue->second.tasks.front().get();
}

std::unique_ptr<Task> ClientQueues::pop(const ClientShard& key) {
  const auto queue = queues_.find(key);
  std::unique_ptr<Task> task = std::move(queue->second.tasks.front());
  queue->second.tasks.pop_front();
  if (queue->second.tasks.empty()) queues_.erase(queue);
  --tasks_;
  bytes_ -= task->argument_bytes;
  return task;
}

Task* ClientQueues::back(const ClientShard& key) {
  const auto queue = queues_.find(key);
  return queue == queues_.end() || queue->second.tasks.empty() ? nullptr : queue->second.tasks.back().get();
}

Task* ClientQueues::find_if(absl::FunctionRef<bool(const Task&)> matches) {
  for (const auto& [key, queue] : queues_) {
    for (const std::unique_ptr<Task>& task : queue.tasks) {
      if (matches(*task)) return task.get();
    }
  }
  return nullptr;
}

void ClientQueues::for_each(const ClientShard& key, absl::FunctionRef<void(Task&)> visit) {
  const auto queue = queues_.find(key);
  if (queue == queues_.end()) return;
  for (const std::unique_ptr<Task>& task : queue->second.tasks) visit(*task);
}

void ClientQueues::client_departed(const ClientShard& key) {
  const auto queue = queues_.find(key);
  if (queue == queues_.end()) return;
  for (const std::unique_ptr<Task>& task : queue->second.tasks) task->client_departed = true;
  if (queue->second.asleep) ready_.push_back(key);
}

void ClientQueues::sleep(const ClientShard& key) {
  if (!std::exchange(queues_[key].asleep, true)) asleep_.push_back(key);
}

void ClientQueues::wake() {
  for (const ClientShard& key : asleep_) {
    const auto queue = queues_.find(key);
    if (queue != queues_.end() && std::exchange(queue->second.asleep, false)) ready_.push_back(key);
  }
  asleep_.clear();
}

void ClientQueues::end_fetch(const ClientShard& key) {
  const auto queue = queues_.find(key);
  CHECK(queue != queues_.end() && queue->second.fetching);
  queue->second.fetching = false;
  ready_.push_back(key);
}

void ClientQueues::answer_came(const ClientShard& key) {
  const auto queue = queues_.find(key);
  if (--queue->second.expected_answers != 0) return;
  if (queue->second.tasks.empty()) {
    queues_.erase(queue);
  } else {
    ready_.push_back(key);
  }
}

void ClientQueues::drain_ready(absl::FunctionRef<void(const ClientShard&)> run) {
  running_.swap(ready_);
  for (const ClientShard& key : running_) run(key);
  running_.clear();
}

}  // namespace capstan
