// Runs the requests that need a transaction with locks, for the home shards that one worker leads: it starts attempts,
// repeats those that meet a conflict, and sends the replies. Belongs to the worker.
#pragma once

#include <map>
#include <memory>
#include <set>

#include "server/execution/client_queues.h"
#include "server/execution/replies/task_replies.h"
#include "server/execution/resharding/slot_gate.h"
#include "server/execution/transactions/transaction_attempt.h"
#include "server/execution/transactions/transaction_queue.h"
#include "server/execution/transactions/transaction_recovery.h"

namespace capstan {

class TransactionManager {
 public:
  // Counted in requests, not batches.
  // The references outlive the object. `seed` differs at every start.
  TransactionManager(const ExecutorHost& host, const ShardSet& shards, ClientQueues& queues, TaskReplies& replies,
                     Timeouts& timeouts, SlotGate& gate, ReceiptWriter& receipts, uint64_t seed);

  // Precondition: the task was admitted at STRONG. The client's later commands for its shard wait until it has ended,
  // unless it is a run, which its connection keeps in order.
  void submit(std::unique_ptr<Task> task);
  BranchClient& client() { return client_; }
  // Call it once per loop iteration, before the journal is written.
  void run();
  // When run() has work, on the monotonic clock; INT64_MAX: not before the next event.
  int64_t next_run_ms() const {
    int64_t next_ms = client_.has_replies() || !yielded_.empty() ? 0 : queue_.next_start_ms();
    for (const uint64_t number : publishing_)
      next_ms = std::min(next_ms, running_.at(number).attempt->delivery_due_ms());
    return next_ms;
  }
  // At shutdown, on the worker's thread. Requests get no reply.
  void stop();

  // How long a run may wait at the shard for anything but a commit, before it returns to its connection.
  int64_t run_patience_ms(const Shard& shard) const;
  bool idle() const { return running_.empty() && queue_.waiting().empty(); }
  bool has_request(absl::FunctionRef<bool(const Task&)> matches) const;
  // Calls visit(attempt) for the running ones.
  void for_each_attempt(absl::FunctionRef<void(const TransactionAttempt&)> visit) const;
  const TransactionQueue& queue() const { return queue_; }

 private:
  using Requests = TransactionQueue::Requests;
  struct Running {
    std::unique_ptr<TransactionAttempt> attempt;
    bool uses_keys = true;  // in the queue
    Coordinator::Phase phase = Coordinator::Phase::kExecuting;
    int64_t phase_since_ms = 0;
  };

  void start(TransactionQueue::Batch batch);
  bool is_still_routed(const TransactionQueue::Batch& batch);
  TransactionHeader header_for(const TransactionQueue::Batch& batch) const;
  void on_reply(const TransactionId& id, ShardId shard, BranchReply reply);
  void pace_large_read(TransactionAttempt& attempt);
  void follow(uint64_t number);
  void note_run_progress(Running& running);
  void conclude(std::unique_ptr<SpanningRequest> request, const Coordinator& coordinator);
  void conclude_run(std::unique_ptr<SpanningRequest> request, const Coordinator& coordinator);
  bool needs_turn(const Task& task, const Coordinator& coordinator);
  void note_script_progress(const TransactionAttempt& attempt);
  void postpone_deadlines(const Requests& attempted, int64_t more_ms);
  void postpone_deadline(Task& task, int64_t more_ms);
  void for_each_on_same_keys(const Requests& attempted, absl::FunctionRef<void(SpanningRequest&)> visit);
  void announce_decision(const Requests& runs);
  void return_stuck_runs(int64_t now_ms);
  void retry(std::unique_ptr<SpanningRequest> request);
  void reply(std::unique_ptr<SpanningRequest> request, const Coordinator& coordinator);
  void fail(std::unique_ptr<SpanningRequest> request, std::string_view error);
  void hand_back(std::unique_ptr<SpanningRequest> request);
  void check_periodically(int64_t now_ms);

  const ExecutorHost& host_;
  const ShardSet& shards_;
  ClientQueues& queues_;
  TaskReplies& replies_;
  Timeouts& timeouts_;
  SlotGate& gate_;
  ReceiptWriter& receipts_;
  const uint64_t process_;
  BranchClient client_{host_};
  TransactionQueue queue_;
  TransactionRecovery recovery_{host_, shards_, timeouts_, client_, [this](const TransactionId& id) {
                                  return id.process == process_ && running_.contains(id.number);
                                }};
  const std::function<BranchClient::OnReply(const TransactionId&, ShardId)> callback_for_;
  std::map<uint64_t, Running> running_;  // by TransactionId::number
  std::vector<uint64_t> yielded_;
  std::set<uint64_t> publishing_;
  size_t running_scripts_ = 0;
  uint64_t large_script_ = 0;  // the last attempt of a request with has_large_script
  uint64_t arrivals_ = 0;
  int64_t next_check_ms_ = 0;
  int64_t usual_run_ms_ = 0;  // a moving average of the attempts that have committed
};

}  // namespace capstan
