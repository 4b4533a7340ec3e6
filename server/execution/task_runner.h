// Evaluates admitted commands on their shard, and publishes the keyspace notifications of those that complete at once.
// Belongs to the worker.
#pragma once

#include "server/execution/forwarding/receipt_writer.h"
#include "server/execution/resharding/slot_gate.h"
#include "server/execution/session_tracker.h"

namespace capstan {

class TaskRunner {
 public:
  TaskRunner(const ExecutorHost& host, SessionTracker& sessions, PendingReplies& pending, const SlotGate& gate,
             ReceiptWriter& receipts)
      : host_(host), sessions_(sessions), pending_(pending), gate_(gate), receipts_(receipts) {}

  // The classes of notifications to publish (event.h); 0: none.
  uint32_t wanted_events() const { return wanted_events_; }
  void want_events(uint32_t classes) { wanted_events_ = classes; }

  // Outcomes are those of CommandRunner::run(). A write with a quorum to wait for gives kHeld.
  CommandResult run(Shard& shard, Call& call, const BasicConsistency& consistency) {
    if (wanted_events_ == 0 && !consistency.write.is_set() && (call.spec->flags & kScripting) == 0) [[likely]]
      return shard.commands().run(call, consistency.level);
    call.level = consistency.level;
    return run_and_notify(shard, call, consistency, false);
  }
  CommandResult run(Task& task, Shard& shard, resp::OutputBuffer& out);
  // Replies to a blocking command as task.blocking->unblock says, and has STRONG ID remember the reply if it must.
  // Precondition: the shard serves STRONG. Returns kDone or kHeld.
  CommandResult end_unblocked(Task& task, Shard& shard, resp::OutputBuffer& out);
  // See CommandRunner::read_at_follower().
  TaskOutcome read_at_follower(Task& task, Shard& shard, int64_t now_ms, resp::OutputBuffer& out);
  // Precondition: the shard takes blind writes, and the task has no other commands.
  CommandResult write_blindly(Task& task, Shard& shard, resp::OutputBuffer& out);

 private:
  CommandResult run_and_notify(Shard& shard, Call& call, const BasicConsistency& consistency, bool reads_disk_here);
  CommandResult run_payload(Task& task, Shard& shard, resp::OutputBuffer& out);
  CommandResult run_command(Task& task, Shard& shard, resp::OutputBuffer& out);
  CommandResult run_probe(Task& task, Shard& shard, resp::OutputBuffer& out);
  CommandResult run_branch_request(Task& task, Shard& shard, resp::OutputBuffer& out);
  void hold_or_publish(const Task& task, CommandResult& result);
  void set_tracking_client(const TransactionHeader& header, Shard& shard) const;
  CommandResult run_transaction(Task& task, Shard& shard, resp::OutputBuffer& out);
  CommandResult read_digests(Task& task, Shard& shard);
  static void count_holders(HoldersRequest& request, Shard& shard);

  const ExecutorHost& host_;
  SessionTracker& sessions_;
  PendingReplies& pending_;
  const SlotGate& gate_;
  ReceiptWriter& receipts_;
  uint32_t wanted_events_ = 0;
};

}  // namespace capstan
