// Writes the records of two-phase commit at a participant: prepare, decision, commit and abort
// (docs/internals/model.md, "Transactions"). Belongs to the shard's worker.
#pragma once

#include <span>

#include "server/shard/commands/record_committer.h"
#include "server/shard/transactions/branch_table.h"

namespace capstan {

// Of a branch's encoded write set. A prepared one has to fit into one string and one message.
inline constexpr size_t kMaxPreparedBytes = size_t{500} << 20;

class BranchRecords {
 public:
  // A step's reply, and the condition that it waits for.
  struct Step {
    BranchReply reply;
    CommandResult result = Outcome::kDone;
  };

  // The references outlive the object.
  BranchRecords(ShardState& shard, RecordCommitter& records, BranchTable& table)
      : shard_(shard), records_(records), table_(table) {}

  // Precondition of all: the shard serves STRONG. They end the branch, unless it is prepared afterwards or keeps its
  // locks.
  // --- for an open branch
  Step prepare(Branch& branch, int64_t now_ms);
  Step decide(Branch& branch, Hlc earliest, std::span<const ShardId> participants, bool keeps_locks, int64_t now_ms);
  // --- for a prepared one. After a failure it is still prepared.
  Step commit(Branch& branch, Hlc time, bool keeps_locks, int64_t now_ms);
  Step abort(Branch& branch, int64_t now_ms);

  // Removes the rows of forgotten decisions in a record of their own.
  void remove_forgotten(int64_t now_ms);
  // A reply without a record, which is true once all pending records have committed.
  Step confirmed(BranchReply::Status status);

 private:
  OpenRecord resume(Branch& branch, int64_t now_ms);
  Step confirm_reader(Branch& branch, int64_t now_ms);
  void put_decision(const TransactionId& id, const DecisionRow& row);
  void add_decision(const TransactionId& id, const DecisionRow& row);
  Result<> propose_writes(const Branch& branch, OpenRecord& record, Hlc time);
  Step end_committed(Branch& branch, const OpenRecord& record, bool keeps_locks);
  Step finish(const OpenRecord& record, BranchReply::Status status);
  std::string encode_prepared(Branch& branch, const Dot& dot, Hlc time) const;
  void put_row(const TransactionRowName& name, std::string_view value);
  void remove_row(const TransactionRowName& name);

  ShardState& shard_;
  RecordCommitter& records_;
  BranchTable& table_;
  Evaluation& evaluation_ = records_.evaluation();
  Hlc own_time_;  // the timestamp that the shard would have given the record that was resumed last
};

}  // namespace capstan
