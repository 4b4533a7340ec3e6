#include "server/shard/transactions/participant.h"

#include <algorithm>
#include <cstdlib>

#include "base/check.h"
#include "lmdb-store/keyspace/prefetcher.h"
#include "server/scripting/script_engine.h"
#include "server/shard/commands/command_parts.h"
#include "server/shard/transactions/branch_commands.h"
#include "server/shard/transactions/branch_work.h"
#include "server/shard/transactions/key_copy.h"
#include "server/shard/transactions/rehearsal.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "server/table/key_positions.h"
#include "server/table/router.h"
#include "server/table/run_command.h"

namespace capstan {
namespace {

using RequestKind = BranchRequest::Kind;
using BranchStatus = BranchReply::Status;

// A coordinator whose clock is wrong must not expire this shard's keys early, or set TTLs that have passed.
Hlc plausible_timestamp(const BranchRequest& request, const Participant::Environment& environment) {
  const int64_t expected_ms = environment.call.now_ms - request.age_ms;
  const bool plausible = std::abs(request.header.timestamp.ms() - expected_ms) <= environment.max_clock_skew_ms;
  return plausible ? request.header.timestamp : Hlc::at_ms(expected_ms);
}

// Returns Hlc() instead of a time that is too far ahead.
Hlc plausible_commit_time(const BranchRequest& request, const Participant::Environment& environment) {
  const bool ahead = request.commit_time.ms() > environment.call.now_ms + environment.max_clock_skew_ms;
  return ahead ? Hlc() : request.commit_time;
}

void prefetch_keys(std::span<const BranchCall> calls, lmdb_store::Keyspace& keyspace) {
  lmdb_store::Prefetcher prefetcher;
  for (const BranchCall& call : calls) {
    const std::span<const std::string_view> words = call.arguments.words();
    for_each_key(*call.spec, words, [&](size_t i) { prefetcher.add(keyspace, words[i], false); });
  }
  prefetcher.run();
}

}  // namespace

Participant::Participant(CommandParts& parts)
    : parts_(parts),
      table_(parts.shard, parts.evaluation.locks(), parts.lock_gate, parts.observers),
      records_(parts.shard, parts.records, table_) {}

void Participant::turn(int64_t now_ms) {
  // Under load the next decision removes the rows.
  constexpr int64_t kIntervalMs = 50;
  table_.turn();
  if (table_.forgotten().empty() || std::abs(now_ms - removed_rows_ms_) < kIntervalMs) return;
  removed_rows_ms_ = now_ms;
  const ShardState& shard = parts_.shard;
  if (!shard.clustered || (shard.member && shard.member->serves())) records_.remove_forgotten(now_ms);
}

// ---- the home branch

Result<> Participant::begin(TransactionHeader& header, int64_t now_ms) try {
  table_.load_locks();
  CHECK(table_.is_loaded(), "transactions rule 4: a leader restores the prepared locks first");
  CHECK(!table_.decisions().contains(header.id), "transactions rule 5: a transaction is decided once");
  header.timestamp = parts_.shard.clock.next(parts_.shard.clock.time(now_ms));
  Branch& home = table_.open(header.id, header.age, header.timestamp);
  if (header.is_run) home.run_limits.emplace(find_waiters_);
  return {};
} catch (const lmdb_store::DamagedData&) {
  return Error{ErrorCode::kCorrupt, std::string(kCorruptError)};
}

Hlc Participant::rerun_timestamp(const TimeWindow& window, int64_t now_ms, int64_t max_clock_skew_ms) {
  HybridClock& clock = parts_.shard.clock;
  return clock.next(std::max(clock.time(now_ms), std::min(window.first_ms, now_ms + max_clock_skew_ms)));
}

std::unique_ptr<OpenBranch> Participant::enter(const TransactionId& id) try {
  const ShardState& shard = parts_.shard;
  if (shard.clustered && (!shard.member || !shard.member->serves_reads())) return nullptr;
  table_.load_locks();
  Branch* const branch = table_.find(id);
  if (branch == nullptr || branch->state != Branch::State::kOpen) return nullptr;
  return std::make_unique<OpenBranch>(parts_, *branch);
} catch (const lmdb_store::DamagedData&) {
  return nullptr;
}

// ---- requests

CommandResult Participant::handle(BranchRequest& request, const Environment& environment, resp::OutputBuffer& out) {
  Step step = dispatch(request, environment);
  if (!step.result.replied()) return std::move(step.result);
  const lmdb_store::Journal& journal = *parts_.shard.journal;
  const bool promises = step.reply.status != BranchStatus::kOpen && (step.reply.writes || request.is_idempotent());
  if (request.durable && promises && !parts_.shard.clustered && journal.synced() < journal.end()) {
    step.result.outcome = TaskOutcome::kHeld;
    step.result.completion = {Completion::Kind::kSync, journal.end()};
  }
  out.append(step.reply.encode());
  return std::move(step.result);
}

Participant::Step Participant::dispatch(BranchRequest& request, const Environment& environment) try {
  table_.load_locks();
  if (request.kind == RequestKind::kCalls) return take_calls(request, environment);
  if (request.kind == RequestKind::kStatus) return report_status(request.header.id);
  if (request.is_idempotent()) return end_prepared(request, environment);
  Branch* const branch = table_.find(request.header.id);
  if (branch == nullptr || branch->state != Branch::State::kOpen) return {};
  if (!branch->bulk_writes.empty() || branch->progress.is_paused) return give_up(*branch);
  const int64_t now_ms = environment.call.now_ms;
  branch->heard_ms = environment.monotonic_ms;
  if (request.kind == RequestKind::kPrepare) return records_.prepare(*branch, now_ms);
  return records_.decide(*branch, plausible_commit_time(request, environment), request.participants,
                         request.keeps_locks, now_ms);
} catch (const lmdb_store::DamagedData&) {
  return {BranchReply::failed(kCorruptError)};
}

Participant::Step Participant::give_up(const Branch& branch, BranchReply reply) {
  CHECK(branch.state == Branch::State::kOpen, "transactions rule 4: a prepared branch keeps its locks");
  table_.erase(branch);
  return {std::move(reply)};
}

// ---- calls

// Only the first attempt of the first request opens a branch. One that has vanished since has lost its locks.
Branch* Participant::branch_for_calls(BranchRequest& request, const Environment& environment) {
  const TransactionHeader& header = request.header;
  const bool first_attempt = request.arrived_ms == 0;
  if (first_attempt) request.arrived_ms = environment.monotonic_ms;
  if (Branch* const branch = table_.find(header.id))
    return branch->state == Branch::State::kOpen && branch->requests + 1 == request.number ? branch : nullptr;
  const bool opens = (request.number == 1 && first_attempt) || is_mutant(TransactionMutant::kReopensLostBranch);
  if (!opens || header.id.home == parts_.shard.id) return nullptr;
  Branch& opened = table_.open(header.id, header.age, plausible_timestamp(request, environment));
  if (header.is_run) opened.run_limits.emplace(find_waiters_);
  opened.requests = request.number - 1;
  opened.requested_timestamp = header.timestamp;
  return &opened;
}

Participant::Step Participant::take_calls(BranchRequest& request, const Environment& environment) {
  Branch* const branch = branch_for_calls(request, environment);
  if (branch == nullptr) return {};
  branch->heard_ms = environment.monotonic_ms;
  if (const Hlc requested = request.header.timestamp; requested != branch->requested_timestamp) {
    const bool is_home = request.header.id.home == parts_.shard.id;
    branch->rerun_at(requested, is_home ? requested : plausible_timestamp(request, environment));
  }
  if (!branch->writes) branch->locks.set_disturbed(false);  // it has not seen anything yet
  const bool is_misrouted = request.header.table_epoch != environment.call.router->table().epoch();
  if (is_misrouted || environment.hands_over_slots) return give_up(*branch);
  if (environment.misses_invalidations) return give_up(*branch, {BranchStatus::kReturned});
  if (branch->locks.disturbed() && !request.seals) return give_up(*branch, {.was_sliced = branch->was_sliced});
  if (branch->progress.is_paused) return work(*branch, request, environment);
  if (const auto objection = parts_.checks.check(kBranchCalls, {.flags = request.flags(), .branch = &request}))
    return give_up(*branch, BranchReply::failed(objection->error));
  if (std::optional<Step> waiting = obstacle(*branch, request, environment)) return std::move(*waiting);
  return work(*branch, request, environment);
}

// Long work is answered in time for the coordinator to extend its deadline.
Participant::Step Participant::work(Branch& branch, BranchRequest& request, const Environment& environment) {
  CHECK(branch.requests + 1 == request.number, "transactions rule 2: a branch misses no request");
  CallProgress& progress = branch.progress;
  BranchWork work(parts_, branch, request.header, environment.call);
  const BranchWork::Status status =
      request.seals ? work.seal() : work.evaluate(progress.calls.empty() ? request.calls : progress.calls);
  const bool awaits_bulk_write = parts_.lock_gate.take_bulk_conflict() && environment.applies_bulk_writes;
  if (status == BranchWork::Status::kFailed) {
    const bool retries = awaits_bulk_write && work.failure().status == BranchStatus::kAborted;
    return give_up(branch, retries ? BranchReply::failed(kBulkWriteError) : work.failure());
  }
  progress.is_paused = status == BranchWork::Status::kPaused;
  progress.was_sliced |= progress.is_paused;
  branch.was_sliced |= progress.was_sliced;
  const bool has_time = environment.monotonic_ms - request.arrived_ms < request.patience_ms / 2;
  if (progress.is_paused && has_time && !progress.has_many_results()) return {{}, Outcome::kAgain};
  return answer_calls(branch, request, environment);
}

Participant::Step Participant::answer_calls(Branch& branch, BranchRequest& request, const Environment& environment) {
  CallProgress& progress = branch.progress;
  ++branch.requests;
  Step step{{.status = BranchStatus::kOpen,
             .results = std::exchange(progress.results, {}),
             .unfinished = progress.is_paused,
             .was_sliced = progress.was_sliced || request.was_parked}};
  if (progress.is_paused) {
    progress.unsent_bytes = 0;
    if (progress.calls.empty()) progress.calls.swap(request.calls);
    std::ranges::move(request.calls, std::back_inserter(progress.calls));
    return step;
  }
  progress = {.command = std::move(progress.command)};
  step.reply.writes = branch.writes && has_writes(*branch.writes) && !parts_.records.read_only();
  step.reply.needs_sealing = request.header.may_pause() && step.reply.writes && branch.needs_sealing();
  step.reply.window = table_.window_of(branch);
  if (!request.then_prepare || !step.reply.writes || step.reply.needs_sealing) return step;
  Step prepared = records_.prepare(branch, environment.call.now_ms);
  if (prepared.reply.status == BranchStatus::kPrepared) prepared.reply.results = std::move(step.reply.results);
  if (prepared.reply.status == BranchStatus::kPrepared) prepared.reply.was_sliced = request.was_parked;
  prepared.reply.window = step.reply.window;
  return prepared;
}

// Takes the locks, and looks for bulk writes and missing rows.
std::optional<Participant::Step> Participant::obstacle(Branch& branch, BranchRequest& request,
                                                       const Environment& environment) {
  bool waits = false;
  bool meets_bulk_write = false;
  const auto give_up_waiting = [&] {
    return give_up(branch, meets_bulk_write && environment.applies_bulk_writes ? BranchReply::failed(kBulkWriteError)
                                                                               : BranchReply());
  };
  parts_.missing_rows.clear();
  if (request.header.is_batch) prefetch_keys(request.calls, *parts_.shard.keyspace);
  for (const BranchCall& sent : request.calls) {
    Call call = call_of(sent, environment.call);
    call.translate(parts_.evaluation.numbers().at(true));  // after its own swap, the branch has locked everything
    // As outside a run, a scan takes no lock, and waits for the prepared branches.
    if (request.header.is_run && !sent.from_script && sent.spec->is(kSpansKeyspace)) {
      waits = waits || table_.delays_scan(request.prepared_before) ||
              (parts_.lock_gate.has_bulk_target(call) && parts_.lock_gate.awaits_bulk_write(call));
      continue;
    }
    const LockGrant grant =
        lock_keys_of(call, parts_.shard.id, parts_.evaluation.locks(), branch.locks, sent.exports.has_value());
    meets_bulk_write = meets_bulk_write || parts_.lock_gate.has_bulk_target(call);
    if (grant == LockGrant::kDie) return give_up_waiting();
    waits = waits || grant == LockGrant::kWait || (meets_bulk_write && parts_.lock_gate.awaits_bulk_write(call));
    if (sent.guests.empty()) parts_.missing_rows.add_keys_of(call, Level::kStrong);
  }
  if (!std::exchange(branch.waits_for_lock, waits) && waits) ++parts_.shard.stats.figures["transaction_lock_waits"];
  if (!waits && parts_.missing_rows.empty() && parts_.cold.may_meet_cold_pages()) find_cold_pages(request, environment);
  if (!waits) return parts_.missing_rows.empty() ? std::nullopt : std::optional(Step{{}, Outcome::kFetch});
  if (environment.monotonic_ms - request.arrived_ms > request.patience_ms) return give_up_waiting();
  parts_.lock_gate.expect_retry();
  return Step{{}, Outcome::kWait};
}

void Participant::find_cold_pages(const BranchRequest& request, const Environment& environment) {
  for (const BranchCall& sent : request.calls) {
    if (!sent.guests.empty() || sent.exports || is_branch_command(*sent.spec)) continue;
    Call call = call_of(sent, environment.call);
    call.translate(parts_.evaluation.numbers().at(true));
    rehearse(parts_, call);
  }
}

// ---- the second phase

bool Participant::has_lost_row(const TransactionRowName& name) const {
  return parts_.shard.keyspace->lost().contains_key(kSystemDatabase, name.encode());
}

// Without a prepared branch, an earlier copy of the request has done the work.
Participant::Step Participant::end_prepared(const BranchRequest& request, const Environment& environment) {
  const TransactionId& id = request.header.id;
  const bool commits = request.kind == RequestKind::kCommit;
  Branch* const branch = table_.find(id);
  if (branch != nullptr && branch->state == Branch::State::kPrepared) {
    const int64_t now_ms = environment.call.now_ms;
    return commits ? records_.commit(*branch, plausible_commit_time(request, environment), request.keeps_locks, now_ms)
                   : records_.abort(*branch, now_ms);
  }
  if (branch != nullptr && branch->state == Branch::State::kOpen) {
    table_.erase(*branch);
  } else if (branch != nullptr && branch->state == Branch::State::kPublishing && !request.keeps_locks) {
    table_.release(*branch);
  }
  if (!commits) return {};
  if (has_lost_row({TransactionRowName::Kind::kPrepared, id})) throw lmdb_store::DamagedData("a prepared row is lost");
  return records_.confirmed(BranchStatus::kCommitted);
}

// The home branch commits in the same step in which a decision is made. So without either, there will be none. While
// the home keeps its locks for messages, the participants must keep theirs. Only release 0.8 and earlier prepared a
// home.
Participant::Step Participant::report_status(const TransactionId& id) {
  const auto decision = table_.decisions().find(id);
  const bool decided = decision != table_.decisions().end();
  const Branch* const home = table_.find(id);
  const bool is_running = home != nullptr && (home->state == Branch::State::kPublishing ||
                                              (!decided && home->state != Branch::State::kPrepared));
  if (is_running && !is_mutant(TransactionMutant::kPresumesRunningAborted)) return {{.status = BranchStatus::kOpen}};
  if (!decided && has_lost_row({TransactionRowName::Kind::kDecision, id}))
    throw lmdb_store::DamagedData("a decision may be lost");
  Step step = records_.confirmed(decided ? BranchStatus::kCommitted : BranchStatus::kAborted);
  if (decided) step.reply.time = decision->second.row.committed_at;
  if (is_mutant(TransactionMutant::kUnconfirmedStatus)) step.result = Outcome::kDone;
  return step;
}

}  // namespace capstan
