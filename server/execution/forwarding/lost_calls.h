// Decides from the Raft log what has become of a call whose answer was lost (docs/internals/model.md, "Lost calls").
// The calling node puts such a task back into its client's queue, so it reaches the current leader like any other, and
// in its order. Belongs to the worker.
#pragma once

#include <map>

#include "server/execution/blocking/blocked_tasks.h"
#include "server/execution/forwarding/receipt_writer.h"
#include "server/execution/replies/pending_replies.h"

namespace capstan {

class TransactionManager;

// answered 1 <shard> <term> <index>: the leader has answered all calls that have a receipt up to that index.
inline constexpr std::string_view kAnsweredMessage = "answered";

class LostCalls {
 public:
  LostCalls(const ExecutorHost& host, const ShardSet& shards, const Timeouts& timeouts, PendingReplies& pending,
            BlockedTasks& blocked, ReceiptWriter& receipts, const TransactionManager& transactions)
      : host_(host),
        shards_(shards),
        timeouts_(timeouts),
        pending_(pending),
        blocked_(blocked),
        receipts_(receipts),
        transactions_(transactions) {}

  // Precondition: task.ticket.is_lost. Returns nullopt if the task has had no effect, and may run.
  std::optional<TaskOutcome> resolve(Task& task, resp::OutputBuffer& out);
  // Prepares for the loss of the answer to a call that has just replied. The outcome may become kHeld.
  void before_answer(const Task& task, std::string_view reply, CommandResult& result);
  // About ten times a second.
  void tick();
  // The link to the node has ended.
  void on_link_lost(unsigned node, ClientQueues& queues);
  void on_peer_connected() { reported_.clear(); }

 private:
  struct TermIndex {
    ReceiptIndex receipts;
    int64_t used_ms = 0;
    bool has_warned = false;
  };

  bool has_running_copy(const Task& task);
  std::optional<TaskOutcome> take_receipt(Task& task, const Receipt& receipt, ReceiptIndex::Finding& found,
                                          resp::OutputBuffer& out);
  void report_answered(const Shard& shard);

  const ExecutorHost& host_;
  const ShardSet& shards_;
  const Timeouts& timeouts_;
  PendingReplies& pending_;
  BlockedTasks& blocked_;
  ReceiptWriter& receipts_;
  const TransactionManager& transactions_;
  std::map<std::pair<ShardId, consensus::Term>, TermIndex> indexes_;
  std::map<ShardId, consensus::Index> reported_;
};

}  // namespace capstan
