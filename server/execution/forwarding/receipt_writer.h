// Makes the receipts for the calls that this node runs as a leader. The receipt of a call without a record is kept
// until the connection's next record can carry it. Belongs to the worker.
//
// Logging all large replies without an effect would make reads as expensive as writes. A record carries those whose
// values its request may change, because they cannot be read again, and the others within a ReadReplyBudget. A write
// whose record cannot carry the former waits until the calling node has them.
#pragma once

#include "server/execution/executor_host.h"
#include "server/execution/forwarding/read_reply_budget.h"
#include "server/execution/forwarding/receipts.h"
#include "server/execution/forwarding/unlogged_replies.h"

namespace capstan {

class PendingReplies;
class Shard;
class TaskReplies;

// A call runs only in the term for which it was sent. Its node may have repeated it at a later leader.
bool is_for_other_term(const Task& task, const Shard& shard);

class ReceiptWriter {
 public:
  ReceiptWriter(const ExecutorHost& host, const PendingReplies& pending, TaskReplies& replies)
      : host_(host), pending_(pending), replies_(replies) {}

  // Returns the receipts for the record of a task that has just been evaluated, or nothing if it needs no record. They
  // are valid until the next call.
  std::string_view for_record(const Task& task, std::string_view reply, Evaluation& evaluation);
  // Appends those for the decision of a transaction with locks.
  void for_decision(const Task& task, const Remembered& result, const TransactionId& id, std::vector<ShardId> shards,
                    std::string& out);
  // Call it for every reply to a call with a ticket, in the connection's order. `has_record`: one was proposed.
  void note_reply(const Task& task, std::string_view reply, bool has_record);
  // Whether the task is a write that has to wait for the delivery of its connection's earlier replies. An
  // acknowledgement in the ReplyWindow ends the wait.
  bool holds_back(const Task& task) { return !unlogged_.empty() && task.is_ticketed_call() && awaits_delivery(task); }
  // Returns the node's connections whose writes may have to wait for replies that were sent on the lost link.
  std::vector<ClientShard> on_link_lost(unsigned node);
  // Call it now and then.
  void forget_idle_callers();
  size_t memory_bytes() const;

 private:
  class WrittenKeys;

  // Once the calling node has acknowledged `total` of the ReplyWindow, it has the replies up to `call`.
  struct Probe {
    uint64_t total = 0;  // 0: there is none
    uint64_t call = 0;
  };

  struct Unlogged {
    UnloggedReplies replies;
    Probe probe;
    unsigned node = 0;
    consensus::Term term = 0;
    int64_t keep_until_ms = 0;
  };

  Unlogged* find_unlogged(const Task& task);
  bool awaits_delivery(const Task& task);
  void follow_delivery(const Task& task, Unlogged& unlogged);
  void append_unlogged(const Task& task, WrittenKeys& written, std::string& out);
  void append_run(const Task& task, WrittenKeys& written, const Receipt& whole, Encoder& out);
  void keep_large(const Task& task, std::string_view reply, Unlogged& unlogged);
  void forget_logged(const Task& task);

  const ExecutorHost& host_;
  const PendingReplies& pending_;
  TaskReplies& replies_;
  absl::flat_hash_map<ClientShard, Unlogged> unlogged_;
  std::string encoded_;
  uint64_t kept_bytes_ = 0;  // of all large replies so far
  ReadReplyBudget budget_;
};

}  // namespace capstan
