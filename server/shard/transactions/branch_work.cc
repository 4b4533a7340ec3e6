#include "server/shard/transactions/branch_work.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>
#include <cstdlib>

#include "base/check.h"
#include "formats/protocol/error_table.h"
#include "server/eval/bulk_writer.h"
#include "server/scripting/script_engine.h"
#include "server/shard/commands/command_parts.h"
#include "server/shard/transactions/branch_commands.h"
#include "server/shard/transactions/branch_records.h"
#include "server/shard/transactions/exported_result.h"
#include "server/table/key_positions.h"
#include "server/table/request_guard.h"
#include "server/table/router.h"
#include "server/table/run_command.h"

namespace capstan {
namespace {

// A script stops if it needs another shard, a lock that it cannot get at once, or more than one time slice.
Outcome run_in_branch(OpenBranch& open, Call& call, const BranchCall& sent, ShardId shard) {
  if ((call.spec->flags & kScripting) == 0) return open.run(call, sent.guests, sent.exports);
  Outcome outcome = Outcome::kWait;
  std::unique_ptr<CommandState> state;
  const auto run_command = [&open](Call& inner) { return open.try_lock(inner) ? open.run(inner) : Outcome::kWait; };
  const ScriptReach reach = script_reach(open.evaluation(), call.spec->is(kInvokesScript), false);
  const Result<Outcome> attempted =
      call.scripts->attempt(state, {shard, run_command, reach}, [&] { outcome = open.run(call); });
  open.branch().function_calls.take_from(call.scripts->function_calls());
  return attempted && *attempted == Outcome::kDone ? outcome : Outcome::kWait;
}

// Also returns kWait if the command would do better alone: it can then work in slices, or leave a damaged key to
// another leader.
Outcome run_request_of_run(OpenBranch& open, Call call, const BranchCall& sent, ShardId shard) {
  std::unique_ptr<CommandState> slices;
  if ((call.spec->flags & kScripting) == 0 && !may_block(*call.spec, call.args)) call.state = &slices;
  const Outcome outcome = run_in_branch(open, call, sent, shard);
  return outcome == Outcome::kDone && !slices && open.evaluation().damage() == Damage::kNone ? outcome : Outcome::kWait;
}

BulkStaging* full_staging_of(CommandState& command) {
  BulkWriter* const writer = command.bulk_writer();
  return writer != nullptr && writer->is_full() ? &writer->staging() : nullptr;
}

}  // namespace

Call call_of(const BranchCall& sent, const Call& base) {
  Call call = base;
  call.spec = sent.spec;
  call.args = sent.arguments.words();
  call.database = sent.database;
  call.from_script = sent.from_script;
  return call;
}

BranchWork::Status BranchWork::fail(BranchReply reply) {
  failure_ = std::move(reply);
  return Status::kFailed;
}

// ---- calls

BranchWork::Status BranchWork::evaluate(std::span<const BranchCall> calls) {
  CHECK(!branch_.locks.disturbed(), "transactions rule 8: a branch takes no call after a weak write to its keys");
  BulkStaging* full = branch_.bulk_writes.backlog();
  if (full == nullptr && progress_.command && !calls.empty() && !calls[progress_.next].exports)
    full = full_staging_of(*progress_.command);
  return full != nullptr ? stage(*full) : evaluate_slice(calls);
}

BranchWork::Status BranchWork::evaluate_slice(std::span<const BranchCall> calls) {
  OpenBranch open(parts_, branch_);
  for (size_t words = 0; progress_.next < calls.size(); ++progress_.next) {
    if (header_.may_pause() &&
        (progress_.has_many_results() || (words > base_.bulk_threshold && base_.bulk_threshold != 0)))
      return Status::kPaused;
    const BranchCall& sent = calls[progress_.next];
    if (const Status status = run_call(open, sent); status != Status::kDone) return status;
    words += sent.arguments.words().size();
    progress_.words.clear();
    progress_.keeps_arguments = false;
  }
  return Status::kDone;
}

// Returns the call's words in a form that lives as long as the write set, except for the piece of a large key.
std::span<const std::string_view> BranchWork::keep_arguments(OpenBranch& open, const BranchCall& sent) {
  const std::span<const std::string_view> words = sent.arguments.words();
  const bool is_first_slice = !std::exchange(progress_.keeps_arguments, true);
  if (!takes_piece(*sent.spec)) {
    if (is_first_slice) branch_.keep(sent.arguments);
    return words;
  }
  if (is_first_slice) progress_.words = {open.evaluation().keep(words[0]), open.evaluation().keep(words[1])};
  progress_.words.resize(2);
  progress_.words.insert(progress_.words.end(), words.begin() + 2, words.end());
  return progress_.words;
}

BranchWork::Status BranchWork::run_call(OpenBranch& open, const BranchCall& sent) {
  const bool is_internal = is_branch_command(*sent.spec);
  Call call = call_of(sent, base_);
  call.args = keep_arguments(open, sent);
  progress_.was_sliced |= reads_piece(*sent.spec) || takes_piece(*sent.spec);
  out_.clear();
  const uint64_t limit =
      is_internal || sent.exports ? kMaxPreparedBytes : std::min<uint64_t>(header_.max_reply_bytes, kMaxPreparedBytes);
  resp::Writer writer(out_, sent.protocol, limit - std::min(limit, progress_.bytes_of(sent)));
  call.writer = &writer;
  call.now_ms = branch_.timestamp.ms();
  if (header_.in_slices) call.nested_state = &progress_.command;
  const bool is_request = header_.is_run && !sent.from_script;
  const Outcome outcome = is_request ? run_request_of_run(open, call, sent, parts_.shard.id)
                                     : run_in_branch(open, call, sent, parts_.shard.id);
  if (open.evaluation().damage() == Damage::kInWrite) return fail(kCorruptError);
  if (stop_if_too_large(open.evaluation(), call)) {
    if (header_.is_run) return fail(BranchReply{BranchReply::Status::kReturned});
    return fail(header_.is_batch ? kBatchTooLarge : open.evaluation().memory().error());
  }
  const bool is_repeated_id = sent.spec == &kClaimNewId && out_.view().starts_with('-');
  // An earlier EVAL of the run may have stored the script in another shard.
  const bool lacks_script = is_request && classify_reply(out_.view()).reason == ErrorClass::Reason::kMissingScript;
  if (outcome == Outcome::kWait || is_repeated_id || lacks_script)
    return header_.is_run ? fail(BranchReply{BranchReply::Status::kReturned}) : fail();
  if (outcome == Outcome::kFetch) out_.clear();
  if (outcome != Outcome::kAgain) {
    progress_.command.reset();
    return add_result(open, sent, call);
  }
  if (header_.is_batch) return fail(kBatchTooLarge);
  BulkStaging* const full = sent.exports && progress_.command ? full_staging_of(*progress_.command) : nullptr;
  if (full == nullptr) return Status::kPaused;
  ExportedResult part;
  part.take_chunks(*full);
  out_.append(part.encode());
  return add_result(open, sent, call);
}

BranchWork::Status BranchWork::add_result(OpenBranch& open, const BranchCall& sent, const Call& call) {
  std::string events = header_.is_run ? take_events(open.evaluation().events()) : std::string();
  const uint64_t bytes = progress_.bytes_of(sent) += out_.size() + events.size();
  if (header_.is_batch && (bytes > kMaxBatchReplyBytes || out_.view() == kReplyOverLimit)) return fail(kBatchTooLarge);
  progress_.unsent_bytes += out_.size();
  progress_.results.push_back(
      {std::string(out_.view()), parts_.shard.shown_keys(call.database), open.take_missing_keys(), std::move(events)});
  return Status::kDone;
}

// ---- bulk writes

BranchWork::Status BranchWork::seal() {
  if (!branch_.writes) return Status::kDone;
  Effects& effects = branch_.writes->effects;
  BranchBulkWrites& writes = branch_.bulk_writes;
  if (!std::exchange(branch_.is_sealing, true)) {
    branch_.drop_collections();
    if (!parts_.shard.keyspace->damage().damaged() && !parts_.shard.lacks_space())
      writes.begin_spills(effects, base_.bulk_threshold);
  }
  if (writes.spill(effects, base_.bulk_threshold)) return Status::kPaused;
  if (writes.empty()) {
    branch_.locked_effects = effects.record().keys.size();
    return Status::kDone;
  }
  const Status status = stage(writes.next());
  if (status != Status::kDone) return status;
  writes.seal_next(effects, branch_.seen);
  return Status::kPaused;
}

// The lock is part of a prepared row, so the next leader keeps the chunks too.
bool BranchWork::claim(const KeyRef& staging) {
  LockTable& locks = parts_.evaluation.locks();
  return !locks.is_held(staging) &&
         locks.acquire(staging, LockMode::kExclusive, branch_.locks) == LockGrant::kGranted &&
         !BulkIntent::read(parts_.evaluation, staging);
}

// Proposes at most one record. Returns kDone if all chunks had been applied before: LockGate looks for a pending intent
// only where a staging key has been applied.
BranchWork::Status BranchWork::stage(BulkStaging& write) try {
  const ShardState& shard = parts_.shard;
  if (parts_.records.read_only()) return fail();
  if (!parts_.records.has_room() || shard.stats.last_flush_failed) return fail(kDiskFullError);
  if (!shard.keyspace->credit().allows(lmdb_store::Flow::kClients)) return Status::kPaused;
  OpenRecord record = parts_.records.begin(Level::kStrong, base_.now_ms, true);
  Evaluation& evaluation = parts_.evaluation;
  const absl::Cleanup forget_lookups = [&] { evaluation.lookups().take(); };
  shard.keyspace->rows().find(kBulkDatabase, write.key().name, write.key().hash, true);  // makes the row resident
  if (!claim(write.key()) || !write.is_intact(evaluation)) return fail();
  if (!evaluation.keys().is_applied(write.key())) return Status::kPaused;
  if (write.buffered() == 0) return Status::kDone;
  if (shard.lacks_space() && write.action() == BulkAction::kReplace) return fail(kDiskReserveError);
  Result<> proposed = write.stage(evaluation, shard.file_space());
  if (proposed) proposed = parts_.records.propose(record);
  return proposed ? Status::kPaused : fail(proposal_error_reply(proposed.error()));
} catch (const lmdb_store::DamagedData&) {
  return fail(kCorruptError);
}

}  // namespace capstan
