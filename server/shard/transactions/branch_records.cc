#include "server/shard/transactions/branch_records.h"

#include "base/check.h"
#include "base/clock.h"
#include "server/shard/commands/flush_claim.h"
#include "server/shard/transactions/open_branch.h"
#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {
namespace {

using RowKind = TransactionRowName::Kind;
using ReplyStatus = BranchReply::Status;

constexpr std::string_view kTooManyWrites = "ERR a transaction across shards may write at most 500 MiB to each shard";

BranchRecords::Step failed_step(std::string_view error) {
  return {{.status = ReplyStatus::kFailed, .error = std::string(error)}};
}

// The weak writes that `context` covers and `seen` does not, in the form of EarlierEvaluation::seen.
std::vector<Dot> last_seen_of_writers(const Clock& context, const Clock& seen) {
  std::vector<Dot> writers;
  for (const Dot& dot : context.ahead_of(seen)) {
    if (!dot.log.agreed()) writers.push_back({dot.log, seen[dot.log]});
  }
  return writers;
}

}  // namespace

// ---- rows

void BranchRecords::put_row(const TransactionRowName& name, std::string_view value) {
  remove_row(name);
  evaluation_.effects().element(kSystemDatabase, evaluation_.keep(name.encode()), {.value = value});
}

void BranchRecords::remove_row(const TransactionRowName& name) {
  evaluation_.effects().remove(kSystemDatabase, evaluation_.keep(name.encode()));
}

// The stored context names the retired writers by the index at which the branch saw them.
std::string BranchRecords::encode_prepared(Branch& branch, const Dot& dot, Hlc time) const {
  PreparedRow row{.prepared_at = time, .log = dot.log};
  for (const std::unique_ptr<Lock>& lock : branch.locks.locks()) {
    const LockTarget& target = lock->target();
    row.locks.push_back({target.database, target.key ? std::optional<std::string>(target.key->name) : std::nullopt});
  }
  branch.writes->effects.move_to(dot);
  Clock context = branch.seen;
  context.set(dot.log, branch.seen_index);
  std::string bytes = row.encode();  // the record comes last, so it can be encoded in place
  Encoder out(bytes);
  encode_record(branch.writes->effects.record(),
                shard_.member ? shard_.member->retired_writers().shorten(context) : context, out);
  return bytes;
}

// ---- common steps

// A read-only shard drops the effects of an open branch's record, so they must be those of reads.
OpenRecord BranchRecords::resume(Branch& branch, int64_t now_ms) {
  OpenRecord record = records_.begin(Level::kStrong, now_ms, true);
  record.completes = branch.state == Branch::State::kPrepared;
  CHECK(record.completes || !branch.has_run_write || !records_.read_only() ||
            is_mutant(TransactionMutant::kClosesOverOpenBranches),
        "closing rule 2: no write of a branch is dropped behind a successful reply");
  const Record& next = evaluation_.effects().record();
  own_time_ = next.hlc;
  if (branch.writes) evaluation_.resume(std::move(*branch.writes), Dot(next.dot), Clock(next.context));
  branch.writes.reset();
  branch.drop_collections();
  return record;
}

Result<> BranchRecords::propose_writes(const Branch& branch, OpenRecord& record, Hlc time) {
  Record& built = evaluation_.effects().record();
  EarlierEvaluation& evaluated = built.evaluated.emplace(EarlierEvaluation{std::exchange(built.hlc, time)});
  if (branch.locks.disturbed() && !is_mutant(TransactionMutant::kOverwritesWeakWrites))
    evaluated.seen = last_seen_of_writers(built.context, branch.seen);
  return records_.propose(record);
}

BranchRecords::Step BranchRecords::finish(const OpenRecord& record, BranchReply::Status status) {
  Step step{{.status = status, .writes = record.proposed, .time = evaluation_.effects().record().hlc},
            records_.finish(record)};
  const uint64_t applied = shard_.keyspace->meta().applied()[shard_.log];
  step.reply.position = {shard_.log, std::max(applied, step.result.completion.gate.point.index)};
  step.result.record = nullptr;  // it views the write set
  return step;
}

// Pending state does not show the weak writes that survive the record, so nobody may read it.
BranchRecords::Step BranchRecords::end_committed(Branch& branch, const OpenRecord& record, bool keeps_locks) {
  branch.function_calls.keep();
  const Record& built = evaluation_.effects().record();
  if (record.proposed && !built.evaluated->seen.empty()) branch.commit_index = built.dot.number;
  if (keeps_locks && !is_mutant(TransactionMutant::kReleasesBeforeMessages)) {
    table_.mark_publishing(branch);
  } else {
    table_.release(branch);
  }
  return finish(record, ReplyStatus::kCommitted);
}

BranchRecords::Step BranchRecords::confirmed(BranchReply::Status status) {
  Step step{{.status = status}, records_.confirm(Level::kStrong, false)};
  const uint64_t applied = shard_.keyspace->meta().applied()[shard_.log];
  step.reply.position = {shard_.log, std::max(applied, step.result.completion.gate.point.index)};
  return step;
}

// ---- open branches

BranchRecords::Step BranchRecords::confirm_reader(Branch& branch, int64_t now_ms) {
  const OpenRecord record = resume(branch, now_ms);
  if (!evaluation_.effects().empty()) records_.discard();  // a standby removes no expired key
  branch.function_calls.keep();
  table_.erase(branch);
  return finish(record, ReplyStatus::kCommitted);
}

BranchRecords::Step BranchRecords::prepare(Branch& branch, int64_t now_ms) {
  if (!branch.writes || !has_writes(*branch.writes) || records_.read_only()) return confirm_reader(branch, now_ms);
  CHECK(branch.id.home == shard_.id || branch.locked_effects == branch.writes->effects.record().keys.size(),
        "transactions rule 1: a branch has locked every key that it writes");
  OpenRecord record = records_.begin(Level::kStrong, now_ms, true);
  // The weak writes that the branch has seen settle with this record, so the next leader has them too.
  if (branch.writes->saw_unsettled) evaluation_.dependencies().add_all_keys();
  const Record& built = evaluation_.effects().record();
  const std::string row = encode_prepared(branch, built.dot, built.hlc);
  Result<> proposed = claim_flush(shard_, branch.writes->effects.record());
  if (proposed) proposed = claim_prepared_row(shard_, row.size());
  if (proposed && row.size() <= kMaxPreparedBytes) put_row({RowKind::kPrepared, branch.id}, row);
  if (proposed) proposed = records_.propose(record);
  if (!record.proposed) {
    table_.erase(branch);
    return failed_step(proposed ? kTooManyWrites : proposal_error_reply(proposed.error()));
  }
  table_.mark_prepared(branch);
  branch.drop_collections();
  return finish(record, ReplyStatus::kPrepared);
}

BranchRecords::Step BranchRecords::decide(Branch& branch, Hlc earliest, std::span<const ShardId> participants,
                                          bool keeps_locks, int64_t now_ms) {
  CHECK(branch.state == Branch::State::kOpen, "transactions rule 5: a prepared branch cannot decide");
  OpenRecord record = resume(branch, now_ms);
  const DecisionRow row{std::max(earliest, own_time_), {participants.begin(), participants.end()}};
  const bool has_row = !row.participants.empty();
  if (has_row) put_decision(branch.id, row);
  record.ends_request = true;
  const Result<> proposed = propose_writes(branch, record, row.committed_at);
  if (!proposed || (has_row && !record.proposed)) {
    table_.erase(branch);
    return proposed ? Step{} : failed_step(proposal_error_reply(proposed.error()));
  }
  if (has_row) add_decision(branch.id, row);
  return end_committed(branch, record, keeps_locks);
}

void BranchRecords::put_decision(const TransactionId& id, const DecisionRow& row) {
  put_row({RowKind::kDecision, id}, evaluation_.keep(row.encode()));
  for (const TransactionId& forgotten : table_.forgotten()) remove_row({RowKind::kDecision, forgotten});
}

// After its record was proposed.
void BranchRecords::add_decision(const TransactionId& id, const DecisionRow& row) {
  table_.forgotten().clear();
  table_.decisions().emplace(id, Decision{row, evaluation_.effects().record().dot.number, monotonic_ms()});
}

// ---- prepared branches

BranchRecords::Step BranchRecords::commit(Branch& branch, Hlc time, bool keeps_locks, int64_t now_ms) {
  CHECK(branch.state == Branch::State::kPrepared, "transactions rule 6: a repeated commit is applied once");
  if (!records_.has_room()) return failed_step(kDiskFullError);
  OpenRecord record = resume(branch, now_ms);
  remove_row({RowKind::kPrepared, branch.id});
  const Result<> proposed = propose_writes(branch, record, time == Hlc() ? own_time_ : time);
  if (proposed) return end_committed(branch, record, keeps_locks);
  table_.restore(branch.id);
  return failed_step(proposal_error_reply(proposed.error()));
}

BranchRecords::Step BranchRecords::abort(Branch& branch, int64_t now_ms) {
  OpenRecord record = records_.begin(Level::kStrong, now_ms, true);
  remove_row({RowKind::kPrepared, branch.id});
  if (const Result<> proposed = records_.propose(record); !proposed)
    return failed_step(proposal_error_reply(proposed.error()));
  table_.erase(branch);
  return finish(record, ReplyStatus::kAborted);
}

void BranchRecords::remove_forgotten(int64_t now_ms) {
  const OpenRecord record = records_.begin(Level::kStrong, now_ms, true);
  for (const TransactionId& id : table_.forgotten()) remove_row({RowKind::kDecision, id});
  if (records_.commit_in_background(record)) table_.forgotten().clear();
}

}  // namespace capstan
