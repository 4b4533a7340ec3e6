// Does one slice of a request to an open branch: it evaluates calls, or stages bulk writes. The progress stays in the
// branch. A short-lived value; belongs to the shard's worker.
#pragma once

#include "server/shard/transactions/branch_messages.h"
#include "server/shard/transactions/open_branch.h"

namespace capstan {

// `base` has the worker's settings and time, and the transaction's options.
Call call_of(const BranchCall& sent, const Call& base);

class BranchWork {
 public:
  enum class Status : uint8_t {
    kDone,
    kPaused,
    kFailed,  // the branch has to be given up
  };

  // The references outlive the object.
  BranchWork(CommandParts& parts, Branch& branch, const TransactionHeader& header, const Call& base)
      : parts_(parts), branch_(branch), progress_(branch.progress), header_(header), base_(base) {}

  // Adds to Branch::progress.results. After kPaused, pass the same calls again.
  Status evaluate(std::span<const BranchCall> calls);
  // Stages all bulk writes, and adds their intents to the write set.
  Status seal();
  // After kFailed: the reply to the coordinator.
  const BranchReply& failure() const { return failure_; }

 private:
  Status evaluate_slice(std::span<const BranchCall> calls);
  std::span<const std::string_view> keep_arguments(OpenBranch& open, const BranchCall& sent);
  Status run_call(OpenBranch& open, const BranchCall& sent);
  Status add_result(OpenBranch& open, const BranchCall& sent, const Call& call);
  Status stage(BulkStaging& write);
  bool claim(const KeyRef& staging);
  Status fail(BranchReply reply = {});
  Status fail(std::string_view error) { return fail(BranchReply::failed(error)); }

  CommandParts& parts_;
  Branch& branch_;
  CallProgress& progress_;
  const TransactionHeader& header_;
  const Call& base_;
  resp::OutputBuffer out_;
  BranchReply failure_;
};

}  // namespace capstan
