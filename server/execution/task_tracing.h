// Derives the phases of a sampled task from the state of its shard. Precondition of both: task.trace is set.
#pragma once

#include "server/execution/task_runner.h"

namespace capstan {

// After Admission::check(). `is_delayed`: the verdict was kWait or kForward.
void trace_admission(Task& task, bool is_delayed);
// Replaces runner.run(task, shard, out).
CommandResult run_traced(const ExecutorHost& host, TaskRunner& runner, Task& task, Shard& shard,
                         resp::OutputBuffer& out);

}  // namespace capstan
