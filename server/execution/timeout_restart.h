// Time spent behind a large write or a long script that makes progress does not count towards a request's timeout. The
// node that has forwarded the request keeps a deadline of its own, so it is told of every restart.
#pragma once

#include "server/execution/client_queues.h"
#include "server/execution/executor_host.h"

namespace capstan {

// A timeout restarts in steps, because each restart costs a forwarded task a message.
inline int64_t restart_interval_ms(const Task& task) { return std::min<int64_t>(task.patience_ms() / 4, 500); }

// The task's timeout counts from `since_ms` on, if that is later. So do those of the tasks that are queued behind it.
void restart_timeouts(const ExecutorHost& host, const Shard& shard, ClientQueues& queues, Task& task, int64_t since_ms);
// For a task that has made progress outside its queue: in a transaction, or on another node.
void restart_timeouts_behind(const ExecutorHost& host, const Shard& shard, ClientQueues& queues, const Task& task);

}  // namespace capstan
