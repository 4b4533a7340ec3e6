// Evaluates admitted commands on their shard. It also publishes their keyspace notifications, and tells the blocked
// tasks about new elements. Belongs to the worker.
#pragma once

#include "server/execution/blocked_tasks.h"
#include "server/execution/session_tracker.h"

namespace capstan {

class TaskRunner {
 public:
  TaskRunner(const ExecutorHost& host, BlockedTasks& blocked, SessionTracker& sessions, PendingReplies& pending)
      : host_(host), blocked_(blocked), sessions_(sessions), pending_(pending) {}

  // The classes of notifications to publish (event.h); 0: none.
  uint32_t wanted_events() const { return wanted_events_; }
  void want_events(uint32_t classes) { wanted_events_ = classes; }
  void publish_events(Shard& shard);

  // Outcomes are those of Shard::run(). A write with a quorum to wait for gives kHeld.
  Outcome run(Shard& shard, Call& call, const BasicConsistency& consistency) {
    if (wanted_events_ == 0 && blocked_.empty() && !consistency.write.is_set() && (call.spec->flags & kScripting) == 0)
        [[likely]]
      return shard.run(*call.spec, call, consistency.level);
    return run_and_notify(shard, call, consistency, false);
  }
  Outcome run(Task& task, Shard& shard, resp::OutputBuffer& out);
  // Replies to a blocking command as task.unblock says, and has STRONG ID remember the reply if it must.
  // Precondition: the shard serves STRONG. Returns kDone or kHeld.
  Outcome end_unblocked(Task& task, Shard& shard, resp::OutputBuffer& out);
  // Precondition: the shard takes blind writes, and the task has no other commands.
  Outcome write_blindly(Task& task, Shard& shard, resp::OutputBuffer& out);

 private:
  Outcome run_and_notify(Shard& shard, Call& call, const BasicConsistency& consistency, bool reads_disk_here);
  Outcome run_payload(Task& task, Shard& shard, resp::OutputBuffer& out);
  Outcome run_command(Task& task, Shard& shard, resp::OutputBuffer& out);
  Outcome run_transaction(Task& task, Shard& shard, resp::OutputBuffer& out);
  Outcome read_digests(Task& task, Shard& shard);
  static void count_holders(HoldersRequest& request, Shard& shard);

  const ExecutorHost& host_;
  BlockedTasks& blocked_;
  SessionTracker& sessions_;
  PendingReplies& pending_;
  uint32_t wanted_events_ = 0;
};

}  // namespace capstan
