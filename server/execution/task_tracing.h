// Derives the phases of a sampled task from the state of its shard. Precondition of both: task.trace is set.
#pragma once

#include "server/execution/task_runner.h"

namespace capstan {

// After Admission::check(). `waits`: the task cannot run here yet.
void trace_admission(Task& task, bool waits);
// Replaces runner.run(task, shard, out).
CommandResult run_traced(const ExecutorHost& host, TaskRunner& runner, Task& task, Shard& shard,
                         resp::OutputBuffer& out);

}  // namespace capstan
