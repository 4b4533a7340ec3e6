#include "server/execution/task_tracing.h"

namespace capstan {

void trace_admission(Task& task, bool is_delayed) {
  if (task.freshness.read_ticket) {
    task.trace->enter("quorum.read");
    if (task.freshness.read_ticket.repaired()) task.trace->add_detail("read_repair");
  } else if (is_delayed) {
    task.trace->enter("route");
  }
}

CommandResult run_traced(const ExecutorHost& host, TaskRunner& runner, Task& task, Shard& shard,
                         resp::OutputBuffer& out) {
  TaskTrace& trace = *task.trace;
  const uint64_t conflicts_before = shard.conflicts_read();
  trace.enter("evaluate");
  CommandResult result = runner.run(task, shard, out);
  const TaskOutcome outcome = result.outcome;
  const bool wrote = result.record != nullptr;
  if (shard.conflicts_read() != conflicts_before || (wrote && task.spec != nullptr && task.spec->is(kResolvesSiblings)))
    trace.add_detail("conflict.resolve");
  if (outcome == TaskOutcome::kFetch) trace.enter("disk.read");
  if (outcome == TaskOutcome::kBlock) trace.enter("blocked");
  const bool awaits_raft = outcome == TaskOutcome::kHeld && result.completion.kind == Completion::Kind::kRaft;
  if (awaits_raft) {
    trace.enter(wrote ? "raft.commit" : "raft.read_index");
  } else if (outcome == TaskOutcome::kHeld) {
    trace.enter(task.consistency.write.is_set() ? "quorum.write" : "journal.write");
  }
  if (wrote && (awaits_raft || host.turn.settings().append_fsync == Fsync::kAlways))
    host.sink.trace_sync(trace.context());
  return result;
}

}  // namespace capstan
