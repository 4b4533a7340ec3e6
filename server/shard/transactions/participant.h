// A shard's side of transactions across shards: it answers the requests of coordinators (branch_messages.h). It does no
// I/O of its own. A reply that depends on a record is held like that of any command. Belongs to the shard's worker.
#pragma once

#include <memory>

#include "server/shard/transactions/branch_records.h"
#include "server/shard/transactions/open_branch.h"

namespace capstan {

class Participant {
 public:
  struct Environment {
    Call call;  // has the worker's settings and time, and the header's options; the participant fills in the rest
    int64_t monotonic_ms = 0;
    int64_t max_clock_skew_ms = 0;
    bool misses_invalidations = false;  // the node of a run's tracking client has not subscribed
    bool hands_over_slots = false;      // the shard waits for its branches to end, and takes no calls
    bool applies_bulk_writes = false;   // BulkApplier::makes_progress()
  };
  // `parts` outlives the object.
  explicit Participant(CommandParts& parts);

  // Precondition: the shard serves STRONG. The outcomes are those of CommandRunner::run(), and the reply is an encoded
  // BranchReply.
  CommandResult handle(BranchRequest& request, const Environment& environment, resp::OutputBuffer& out);
  // Call it once per loop iteration.
  void turn(int64_t now_ms);

  // --- for coordinators at this shard's leader
  // Opens the home branch, and sets the header's timestamp. While it exists, the transaction counts as running.
  // Precondition: the shard serves STRONG. Errors are replies for the client.
  Result<> begin(TransactionHeader& header, int64_t now_ms);
  // The timestamp for running a transaction again, after the changes that have emptied its window.
  Hlc rerun_timestamp(const TimeWindow& window, int64_t now_ms, int64_t max_clock_skew_ms);
  // Returns nullptr if the branch is gone, or the shard does not serve STRONG now.
  std::unique_ptr<OpenBranch> enter(const TransactionId& id);

  void set_waiters(RunLimits::FindWaiters find_waiters) { find_waiters_ = std::move(find_waiters); }
  BranchTable& table() { return table_; }

 private:
  using Step = BranchRecords::Step;

  Step dispatch(BranchRequest& request, const Environment& environment);
  Step take_calls(BranchRequest& request, const Environment& environment);
  Branch* branch_for_calls(BranchRequest& request, const Environment& environment);
  void find_cold_pages(const BranchRequest& request, const Environment& environment);
  std::optional<Step> obstacle(Branch& branch, BranchRequest& request, const Environment& environment);
  Step work(Branch& branch, BranchRequest& request, const Environment& environment);
  Step answer_calls(Branch& branch, BranchRequest& request, const Environment& environment);
  Step end_prepared(const BranchRequest& request, const Environment& environment);
  Step report_status(const TransactionId& id);
  Step give_up(const Branch& branch, BranchReply reply = {});
  bool has_lost_row(const TransactionRowName& name) const;

  CommandParts& parts_;
  RunLimits::FindWaiters find_waiters_;
  BranchTable table_;
  BranchRecords records_;
  int64_t removed_rows_ms_ = 0;
};

}  // namespace capstan
