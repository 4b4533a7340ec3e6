#include "server/execution/transaction_runner.h"

#include "base/check.h"
#include "server/execution/task_replies.h"
#include "server/process/stopwatch.h"
#include "server/scripting/script_engine.h"
#include "server/shard/bulk/bulk_guard.h"
#include "server/table/reply_limit.h"

namespace capstan {

Outcome TransactionRunner::run() {
  const std::optional<RequestId>& id = task_.consistency.id;
  const std::optional<bool> unchanged = watched_keys_unchanged();
  if (!unchanged) return Outcome::kFetch;
  if (!*unchanged && !id) {
    transaction_.aborted = true;
    return shard_.confirm(task_.level());  // the change may not have committed yet
  }
  if (const std::optional<Outcome> outcome = obstacle()) return *outcome;
  const Result<> begun = shard_.begin_transaction(task_.level(), host_.turn.now_ms(), task_.writes() || id);
  if (!begun) return refuse_task(task_, out_, begun.error().message);
  const auto run_or_abort = [&] {
    transaction_.aborted = !*unchanged;
    if (*unchanged) run_commands();
  };
  const auto evaluate = [&] { id ? run_at_most_once(*id, run_or_abort) : run_commands(); };
  if ((task_.flags() & kScripting) == 0) {
    evaluate();
  } else if (const std::optional<Outcome> stopped = attempt_with_scripts(evaluate)) {
    return *stopped;
  }
  const Result<Outcome> ended = shard_.end_transaction();
  if (ended && *ended == Outcome::kWait) discard_replies();
  return ended ? *ended : fail(ended.error().message);
}

// Nothing took effect. With an ID the error is remembered, so that a late copy of the request does not run either.
// A full disk is the exception: the client repeats the request when there is space.
Outcome TransactionRunner::fail(const std::string& error) {
  const auto refuse = [&] { refuse_task(task_, out_, error); };
  discard_replies();
  if (task_.consistency.id && !error.starts_with("MISCONF") &&
      shard_.begin_transaction(task_.level(), host_.turn.now_ms(), true)) {
    run_at_most_once(*task_.consistency.id, refuse);
    if (const Result<Outcome> ended = shard_.end_transaction(); ended && *ended != Outcome::kWait) return *ended;
    discard_replies();
  }
  refuse();
  return Outcome::kDone;
}

// Returns nullopt if the transaction is to be committed. A script that is stopped takes all its commands back.
std::optional<Outcome> TransactionRunner::attempt_with_scripts(absl::FunctionRef<void()> evaluate) {
  const auto run_command = [this](Call& call) { return shard_.run_in_transaction(*call.spec, call); };
  const Result<Outcome> outcome = host_.turn.scripts().attempt(task_.state, {shard_.id(), run_command}, evaluate);
  if (outcome && *outcome == Outcome::kDone) return std::nullopt;
  shard_.discard_transaction();
  discard_replies();
  if (outcome) return *outcome;
  return fail("EXECABORT Transaction discarded because of: " + outcome.error().message);
}

void TransactionRunner::discard_replies() {
  out_.clear();
  transaction_.reply_ends.clear();
  transaction_.instead.clear();
}

// Returns nullopt if a key is not in memory.
std::optional<bool> TransactionRunner::watched_keys_unchanged() {
  for (const WatchedKey& key : transaction_.watched) {
    const std::optional<uint64_t> digest =
        shard_.digest(KeyRef(key.database, key.name), task_.level(), host_.turn.now_ms());
    if (!digest) return std::nullopt;
    if (*digest != key.digest) return false;
  }
  return true;
}

// A transaction cannot pause, so it waits for rows, long reads and bulk writes before it begins.
std::optional<Outcome> TransactionRunner::obstacle() {
  BulkGuard& guard = shard_.bulk_guard();
  const bool strong = task_.level() == Level::kStrong;
  for (const WatchedKey& key : transaction_.watched) {
    if (guard.blocks(KeyRef(key.database, key.name), strong)) return Outcome::kWait;
  }
  bool resident = true;
  for (const TransactionCommand& command : transaction_.commands) {
    const Call call = make_call(command);
    const bool first = &command == &transaction_.commands.front();
    resident = first ? shard_.resident(*command.spec, call, task_.level())
                     : shard_.also_resident(*command.spec, call, task_.level());
    if (shard_.waits_for_reader(*command.spec, call)) return Outcome::kAgain;
    if (guard.blocks(*command.spec, call, strong)) return Outcome::kWait;
  }
  if (resident) return std::nullopt;
  return Outcome::kFetch;
}

void TransactionRunner::run_commands() {
  if (shard_.last_evaluation().out_of_memory() && (task_.flags() & kDenyOom) != 0) {
    refuse_task(task_, out_, "EXECABORT Transaction discarded because of: " + std::string(kOutOfMemoryError));
    return;
  }
  for (const TransactionCommand& command : transaction_.commands) {
    Call call = make_call(command);
    const size_t before = out_.size();
    Stopwatch watch;
    // Further reads would only load values for a reply that is dropped.
    if (transaction_.instead == kReplyOverLimit && (command.spec->flags & (kReadonly | kScripting)) == kReadonly) {
      out_.append(kReplyOverLimit);
    } else {
      CHECK(shard_.run_in_transaction(*command.spec, call) == Outcome::kDone);
    }
    host_.account(task_, call, watch.lap_ns(), out_.view().substr(before));
    if (out_.view().substr(before) == kReplyOverLimit) transaction_.instead = kReplyOverLimit;
    transaction_.reply_ends.push_back(out_.size());
  }
}

void TransactionRunner::run_at_most_once(const RequestId& id, absl::FunctionRef<void()> evaluate) {
  uint64_t hash = hash_command(std::span(&task_.spec->name, 1));
  for (const TransactionCommand& command : transaction_.commands) hash = hash_command(command.arguments.words(), hash);
  const std::optional<Remembered> last = shard_.recall(id);
  if (const auto error = last ? check_repetition(*last, id.serial, hash, task_.protocol) : std::nullopt) {
    if (error->empty()) return repeat(*last);
    refuse_task(task_, out_, *error);
    return;
  }
  evaluate();
  // Earlier releases cannot read a remembered refusal.
  if (transaction_.refused && shard_.protocol_version() < kRelayProtocol) return;
  shard_.remember(id, {.serial = id.serial,
                       .command = hash,
                       .protocol = task_.protocol,
                       .aborted = transaction_.aborted,
                       .reply_ends = transaction_.reply_ends,
                       .reply = std::string(out_.view())});
}

void TransactionRunner::repeat(const Remembered& first) {
  transaction_.aborted = first.aborted;
  transaction_.refused = first.refused();
  transaction_.reply_ends = first.reply_ends;
  out_.append(first.reply);
  size_t begin = 0;
  for (const size_t end : first.reply_ends) {
    if (out_.view().substr(begin, end - begin) == kReplyOverLimit) transaction_.instead = kReplyOverLimit;
    begin = end;
  }
}

Call TransactionRunner::make_call(const TransactionCommand& command) {
  Call call = host_.turn.make_call(*command.spec, command.arguments.words(), command.database, writer_, nullptr);
  call.caller = task_.caller.get();
  call.importer = task_.consistency.importer;
  return call;
}

}  // namespace capstan
