#include "server/execution/transaction_runner.h"

#include "base/check.h"
#include "server/execution/replies/task_replies.h"
#include "server/execution/task_keys.h"
#include "server/process/stopwatch.h"
#include "server/scripting/script_engine.h"
#include "server/shard/commands/cold_attempt.h"
#include "server/shard/commands/key_digests.h"
#include "server/shard/commands/min_replicas.h"
#include "server/shard/lock_gate.h"
#include "server/table/reply_limit.h"

namespace capstan {
namespace {

// A script need not write, so it does not count as a write here (checks::TooFewReplicas).
uint32_t flags_to_check(const Task& task) {
  uint32_t flags = 0;
  task.for_each_command([&flags](const CommandSpec& spec, Database, auto) {
    flags |= needs_min_replicas(spec) ? spec.flags : spec.flags & ~kWrite;
  });
  return flags;
}

// Looks only at the key that the transaction began to change last.
bool has_changed_much(Call& call) {
  const std::vector<KeyEffect>& keys = call.eval().effects().record().keys;
  return !keys.empty() && keys.back().elements.size() > 2 * size_t{call.bulk_threshold} && call.bulk_threshold != 0;
}

}  // namespace

RequestIdentity request_identity(const Task& task) {
  if (!task.consistency.id) return {};
  const Transaction* const transaction = task.as<Transaction>();
  const RequestId& id = *task.consistency.id;
  if (transaction == nullptr) return {&id, hash_command(task.words(), hash_seed(id, task.database)), task.protocol};
  uint64_t hash = hash_command(std::span(&task.spec->name, 1));
  for (const TransactionCommand& command : transaction->commands)
    hash = hash_command(command.arguments.words(), hash + hash_seed(id, command.database));
  return {&id, hash, task.protocol};
}

void take_result(Transaction& transaction, const Remembered& result) {
  transaction.aborted = result.aborted;
  transaction.refused = result.refused();
  transaction.reply_ends = result.reply_ends;
  size_t begin = 0;
  for (const size_t end : result.reply_ends) {
    if (std::string_view(result.reply).substr(begin, end - begin) == kReplyOverLimit)
      transaction.instead = kReplyOverLimit;
    begin = end;
  }
}

CommandResult TransactionRunner::run() {
  const bool has_id = task_.consistency.id.has_value();
  const std::optional<bool> unchanged = watched_keys_unchanged();
  if (!unchanged) return Outcome::kFetch;
  if (!*unchanged && !has_id) {
    transaction_.aborted = true;
    // The change may not have committed yet.
    return shard_.records().confirm(task_.level(), depends_on_unsettled_writes(task_, shard_));
  }
  if (const std::optional<Outcome> outcome = obstacle()) return *outcome;
  const uint32_t flags = task_.flags();
  const Result<> begun = shard_transaction_.begin(host_.turn.now_ms(), (flags & kWrite) != 0 || has_id);
  if (!begun) return refuse_task(task_, out_, begun.error().message);
  const auto run_or_abort = [&] {
    transaction_.aborted = !*unchanged;
    if (*unchanged) run_commands();
  };
  const auto evaluate = [&] { run_checked(*unchanged ? flags_to_check(task_) : 0, run_or_abort); };
  if (const Result<Outcome> outcome = attempt(flags, evaluate); !outcome || *outcome != Outcome::kDone) {
    shard_transaction_.discard();
    undo_function_calls();
    discard_replies();
    return outcome ? CommandResult(*outcome) : fail(std::string(kExecAbortPrefix) + outcome.error().message);
  }
  Result<CommandResult> result = shard_transaction_.commit();
  if (!result || !result->replied()) undo_function_calls();
  if (!result) return fail(result.error().message);
  if (!result->replied()) discard_replies();
  return std::move(*result);
}

// Nothing took effect. With an ID the error is remembered, so that a late copy of the request does not run either.
// A refusal, such as that of a full disk, is the exception: the client repeats the request later.
CommandResult TransactionRunner::fail(const std::string& error) {
  const auto refuse = [&] { refuse_task(task_, out_, error); };
  discard_replies();
  if (task_.consistency.id && !is_refusal_reply(encode_error(error)) &&
      shard_transaction_.begin(host_.turn.now_ms(), true)) {
    run_checked(0, refuse);
    if (Result<CommandResult> result = shard_transaction_.commit(); result && result->replied())
      return std::move(*result);
    discard_replies();
  }
  refuse();
  return Outcome::kDone;
}

// Returns kDone if the transaction is to be committed. A script that is stopped takes all its commands back.
Result<Outcome> TransactionRunner::attempt(uint32_t flags, absl::FunctionRef<void()> evaluate) {
  ColdAttempt& cold = shard_transaction_.cold_attempt();
  if (task_.state == nullptr) cold.begin();
  Result<Outcome> outcome = Outcome::kDone;
  if ((flags & kScripting) == 0) {
    evaluate();
  } else {
    const auto run_command = [this](Call& call) { return shard_transaction_.run(call); };
    const ScriptReach reach =
        script_reach(shard_transaction_.evaluation(), task_.invokes_script(), task_.options.confined);
    outcome = host_.turn.scripts().attempt(task_.state, {shard_.id(), run_command, reach}, evaluate);
  }
  if (is_large_ && outcome && *outcome == Outcome::kDone) outcome = Outcome::kSpan;
  const bool keeps_attempt = (flags & kScripting) != 0 && host_.turn.scripts().function_calls().lacks_checkpoint();
  if (!cold.end(outcome && *outcome == Outcome::kDone && !keeps_attempt)) return outcome;
  task_.state.reset();
  return Outcome::kFetch;
}

void TransactionRunner::undo_function_calls() {
  if ((task_.flags() & kScripting) != 0) host_.turn.scripts().function_calls().undo();
}

void TransactionRunner::discard_replies() {
  out_.clear();
  transaction_.reply_ends.clear();
  transaction_.instead.clear();
}

// Returns nullopt if a key is not in memory.
std::optional<bool> TransactionRunner::watched_keys_unchanged() {
  bool complete = true;
  shard_.digests().forget_missing_rows();
  for (const WatchedKey& key : transaction_.watched) {
    const std::optional<uint64_t> digest =
        shard_.digests().visible(KeyRef(key.database, key.name), task_.level(), host_.turn.now_ms());
    complete &= digest.has_value();
    if (digest && *digest != key.digest) return false;
  }
  return complete ? std::optional(true) : std::nullopt;
}

// A transaction cannot pause, so it waits for rows, long reads and bulk writes before it begins.
std::optional<Outcome> TransactionRunner::obstacle() {
  for (const WatchedKey& key : transaction_.watched) {
    const Database stored = shard_.database_map(task_.level()).stored(key.database);
    if (shard_.lock_gate().blocks(KeyRef(stored, key.name), task_.level() == Level::kStrong)) return Outcome::kWait;
  }
  for (const TransactionCommand& command : transaction_.commands) {
    Call call = host_.turn.make_call(task_, *command.spec, command.arguments.words(), command.database, writer_);
    if (const std::optional<Outcome> wait = shard_transaction_.announce(call)) return wait;
  }
  return shard_transaction_.needs_rows() ? std::optional(Outcome::kFetch) : std::nullopt;
}

// Evaluates the transaction unless a check answers it, and remembers the result of one with an ID.
void TransactionRunner::run_checked(uint32_t flags, absl::FunctionRef<void()> evaluate) {
  const RequestIdentity request = request_identity(task_);
  if (const std::optional<Objection> objection = shard_transaction_.check(flags, request)) {
    if (objection->first_reply) {
      take_result(transaction_, *objection->first_reply);
      return out_.append(objection->first_reply->reply);
    }
    refuse_task(task_, out_, objection->error);
    return;
  }
  evaluate();
  if (request.id == nullptr) return;
  shard_transaction_.remember(
      request,
      {.aborted = transaction_.aborted, .reply_ends = transaction_.reply_ends, .reply = std::string(out_.view())});
}

// A weak transaction must not depend on a majority.
bool TransactionRunner::may_restart_with_locks() {
  return shard_transaction_.evaluation().log().agreed() && task_.spanning->conversions == 0;
}

// The command's reply is the end of `out_`.
void TransactionRunner::account(const Call& call, int64_t elapsed_ns, size_t reply_start) {
  HeldReports& reports = shard_transaction_.evaluation().reports();
  if (!reports.is_holding()) return host_.account(task_, call, elapsed_ns, out_.view().substr(reply_start));
  reports.add([this, call, elapsed_ns, reply_start, reply_bytes = out_.size() - reply_start] {
    host_.account(task_, call, elapsed_ns, out_.view().substr(reply_start, reply_bytes));
  });
}

void TransactionRunner::run_commands() {
  const bool may_restart = may_restart_with_locks();
  std::unique_ptr<CommandState> slices;
  for (const TransactionCommand& command : transaction_.commands) {
    Call call = host_.turn.make_call(task_, *command.spec, command.arguments.words(), command.database, writer_);
    call.position = static_cast<uint32_t>(&command - transaction_.commands.data());
    if (may_restart) call.nested_state = &slices;
    const size_t before = out_.size();
    Stopwatch watch;
    // Further reads would only load values for a reply that is dropped.
    if (transaction_.instead == kReplyOverLimit && (command.spec->flags & (kReadonly | kScripting)) == kReadonly) {
      out_.append(kReplyOverLimit);
    } else {
      const Outcome outcome = shard_transaction_.run(call);
      if (shard_transaction_.cold_attempt().take_miss()) {
        // The attempt is lost. The other commands still run, so that their pages are fetched together.
        shard_transaction_.evaluation().start_again();
        slices.reset();
        continue;
      }
      if (outcome != Outcome::kDone || (may_restart && has_changed_much(call))) {
        CHECK(may_restart && (outcome == Outcome::kDone || outcome == Outcome::kAgain));
        is_large_ = true;
        return;
      }
    }
    account(call, watch.lap_ns(), before);
    if (out_.view().substr(before) == kReplyOverLimit) transaction_.instead = kReplyOverLimit;
    transaction_.reply_ends.push_back(out_.size());
  }
}

}  // namespace capstan
