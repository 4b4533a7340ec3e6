// Time spent behind a large write that makes progress does not count towards a request's timeout. The node that has
// forwarded the request keeps a deadline of its own, so it is told of every restart.
#pragma once

#include "server/execution/client_queues.h"
#include "server/execution/executor_host.h"

namespace capstan {

// The task's timeout counts from `since_ms` on, if that is later. So do those of the tasks that are queued behind it.
void restart_timeouts(const ExecutorHost& host, const Shard& shard, ClientQueues& queues, Task& task, int64_t since_ms);

}  // namespace capstan
