// One attempt of a transaction at its home shard's leader. It runs the requests' program on a fiber, and carries the
// coordinator's requests to the participants. Belongs to the worker.
#pragma once

#include <memory>
#include <vector>

#include "server/execution/forwarding/receipt_writer.h"
#include "server/execution/timeouts.h"
#include "server/execution/transactions/branch_client.h"
#include "server/execution/transactions/request_program.h"
#include "server/process/fiber.h"

namespace capstan {

class TransactionAttempt final : private ProgramHost {
 public:
  using Requests = std::vector<std::unique_ptr<SpanningRequest>>;
  struct Services {
    const ExecutorHost& host;
    const ShardSet& shards;
    Timeouts& timeouts;
    BranchClient& client;
    ReceiptWriter& receipts;
    // Makes the callback for a request's reply. It calls on_reply() if the attempt still exists.
    absl::FunctionRef<BranchClient::OnReply(const TransactionId&, ShardId)> callback_for;
  };

  // Precondition: the home branch is open.
  TransactionAttempt(const Services& services, TransactionHeader header, Requests requests);
  // Aborts it, unless it may have committed.
  ~TransactionAttempt();

  // Runs the program until it has to wait, and sends the coordinator's requests.
  void advance();
  // Call advance() after each of these two.
  void on_reply(ShardId shard, BranchReply reply);
  using ProgramHost::return_run;
  int64_t started_ms() const { return started_ms_; }
  // In the phase kPublishing: when to call advance(), on the monotonic clock.
  int64_t delivery_due_ms() const;
  // The program has paused only to let others run.
  bool has_yielded() const { return has_yielded_; }

  // Without the requests' tasks, and without the calls that were sent, which are tasks too.
  uint64_t memory_bytes() const { return coordinator_.memory_bytes(); }
  const Coordinator& coordinator() const { return coordinator_; }
  Requests& requests() { return requests_; }
  const Requests& requests() const { return requests_; }
  // Removes the last requests, which the batch has not started. Precondition: the program has ended.
  Requests take_left_out();

 private:
  Coordinator::Ticket add(ShardId shard, BranchCall call) override;
  bool run_round(bool last) override;
  CallResult& result(const Coordinator::Ticket& ticket) override { return coordinator_.result(ticket); }
  void fail(std::string_view error) override { abort(Coordinator::Ending::kFailed, error); }
  OpenBranch* enter_home() override;
  bool begin_request(SpanningRequest& request) override;
  void leave_home() override { open_home_.reset(); }
  bool yield() override;
  void extend_deadline() override;
  bool give_way() override;
  scripting::ScriptClaim& script_claim() override { return requests_[0]->script_claim; }
  scripting::FunctionCalls& function_calls() override { return function_calls_; }
  void wait_for_claim() override;
  void retry() override;
  void add_events(uint32_t position, std::string events) override {
    coordinator_.add_events(position, std::move(events));
  }
  void deny_oom(bool denies) override { denies_oom_ = denies; }

  void run_program();
  bool prepare_rerun(TimeWindow window);
  bool lock_databases();
  void commit(Branch& home, std::string_view refusal);
  void note_progress();
  void count_script_round();
  int64_t distance_allowance_ms() const;
  int64_t least_time_left_ms() const;
  bool is_executing() const { return coordinator_.phase() == Coordinator::Phase::kExecuting; }
  bool pause();
  void prepare_unwinding();
  void abort(Coordinator::Ending ending, std::string_view error);
  void send(Coordinator::Message message);
  Consistency consistency_for(const BranchRequest& request, int64_t time_left_ms) const;
  std::optional<Clock> earlier_writes(ShardId shard) const;
  void publish();
  void trace_phase();

  const Services services_;
  Shard& home_;
  Requests requests_;
  Coordinator coordinator_;
  std::vector<Event> logged_events_;  // with the ids that they have in the log
  std::unique_ptr<OpenBranch> open_home_;
  scripting::FunctionCalls function_calls_;
  int64_t started_ms_;                     // monotonic; when the timestamp was taken
  std::shared_ptr<const bool> delivered_;  // the events
  int64_t delivery_deadline_ms_ = 0;
  // Of a batch of scripts.
  SpanningRequest* current_ = nullptr;
  int64_t scripts_since_ms_ = 0;
  int64_t current_since_ms_ = 0;
  bool denies_oom_ = false;
  bool has_yielded_ = false;
  bool was_sliced_ = false;
  Fiber fiber_{[this] { run_program(); }};
};

}  // namespace capstan
