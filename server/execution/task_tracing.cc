#include "server/execution/task_tracing.h"

namespace capstan {

void trace_admission(Task& task, bool waits) {
  if (task.read_ticket) {
    task.trace->enter("quorum.read");
    if (task.read_ticket.repaired()) task.trace->add_detail("read_repair");
  } else if (waits) {
    task.trace->enter("route");
  }
}

Outcome run_traced(const ExecutorHost& host, TaskRunner& runner, Task& task, Shard& shard, resp::OutputBuffer& out) {
  TaskTrace& trace = *task.trace;
  const ConflictResolver& conflicts = shard.last_evaluation().conflicts();
  const uint64_t conflicts_before = conflicts.conflicts_read();
  const uint64_t records_before = shard.stats().records;
  trace.enter("evaluate");
  const Outcome outcome = runner.run(task, shard, out);
  const bool wrote = shard.stats().records != records_before;
  if (conflicts.conflicts_read() != conflicts_before || (wrote && task.spec != nullptr && task.spec->name == "resolve"))
    trace.add_detail("conflict.resolve");
  if (outcome == Outcome::kFetch) trace.enter("disk.read");
  if (outcome == Outcome::kBlock) trace.enter("blocked");
  const bool awaits_raft = outcome == Outcome::kHeld && shard.completion().kind == Completion::Kind::kRaft;
  if (awaits_raft) {
    trace.enter(wrote ? "raft.commit" : "raft.read_index");
  } else if (outcome == Outcome::kHeld) {
    trace.enter(task.consistency.write.is_set() ? "quorum.write" : "journal.write");
  }
  if (wrote && (awaits_raft || host.turn.settings().append_fsync == Fsync::kAlways))
    host.sink.trace_sync(trace.context());
  return outcome;
}

}  // namespace capstan
