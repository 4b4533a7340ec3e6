#include "server/execution/task_runner.h"

#include <string>

#include "base/check.h"
#include "formats/protocol/error_table.h"
#include "server/execution/transaction_runner.h"
#include "server/process/running_command.h"
#include "server/process/stopwatch.h"
#include "server/shard/bulk/bulk_applier.h"
#include "server/shard/commands/key_digests.h"
#include "server/shard/commands/record_committer.h"
#include "server/shard/lock_gate.h"
#include "server/shard/quorums/shard_quorums.h"
#include "server/shard/transactions/participant.h"
#include "server/table/run_command.h"

namespace capstan {
namespace {

template <Unblock how>
Outcome reply_unblocked(Call& call) {
  write_unblocked(how, call.reply().protocol(), call.reply().out());
  return Outcome::kDone;
}

// These run in place of a blocking command, with its arguments and its ID. They name no keys, so they never wait.
constexpr CommandSpec kEndAsTimeout{
    .flags = kBlocking, .scope = Scope::kShard, .run = reply_unblocked<Unblock::kAsTimeout>};
constexpr CommandSpec kEndWithError{
    .flags = kBlocking, .scope = Scope::kShard, .run = reply_unblocked<Unblock::kWithError>};

bool is_repeated_commit(const BranchRequest& request, Shard& shard) {
  if (request.kind != BranchRequest::Kind::kCommit) return false;
  const Branch* const branch = shard.participant().table().find(request.header.id);
  return branch == nullptr || branch->state > Branch::State::kPrepared;
}

}  // namespace

CommandResult TaskRunner::run_and_notify(Shard& shard, Call& call, const BasicConsistency& consistency,
                                         bool reads_disk_here) {
  resp::OutputBuffer& out = call.writer->out();
  const size_t before = out.size();
  const Level level = consistency.level;
  CommandResult result =
      reads_disk_here ? shard.commands().run_at_once(call, level) : shard.commands().run(call, level);
  if (result.outcome != TaskOutcome::kDone) return result;
  if (consistency.write.is_set()) {
    result.outcome = TaskOutcome::kHeld;
  } else if (!result.events.empty()) {
    // A client that subscribes to its own notifications gets them before the reply.
    const std::string reply(out.view().substr(before));
    out.truncate(before);
    pending_.publish_at_once(shard.id(), result);
    out.append(reply);
  }
  return result;
}

// Messages to other nodes leave before the journal is written. So an answer that may show an unwritten weak write is
// held, without any further condition.
CommandResult TaskRunner::run(Task& task, Shard& shard, resp::OutputBuffer& out) {
  shard.notices().set_caller(task.reply_to.client, task.level());
  const auto receipts = [&] { return receipts_.for_record(task, out.view(), shard.records().evaluation()); };
  const RecordCommitter::ReceiptSource source = receipts;
  if (task.is_ticketed_call()) task.ticket.since = shard.replica().applied_index();
  if (task.is_ticketed_call() || task.ticket.expected_hash != 0 || task.branch_request() != nullptr)
    shard.records().set_receipt_source(&source);
  CommandResult result = run_payload(task, shard, out);
  shard.records().set_receipt_source(nullptr);
  if (task.level() != Level::kStrong) SessionTracker::ran_here(shard, task.reply_to.client, result);
  const bool answers_peer = task.remote && task.level() != Level::kStrong && result.outcome == TaskOutcome::kDone;
  if (answers_peer && shard.clocks().has_buffered_writes()) {
    result.outcome = TaskOutcome::kHeld;
    result.completion = {};
  }
  return result;
}

CommandResult TaskRunner::run_payload(Task& task, Shard& shard, resp::OutputBuffer& out) {
  if (task.as<OwnedArguments>())
    return task.blocking->probe_waited_ms ? run_probe(task, shard, out) : run_command(task, shard, out);
  if (task.branch_request() != nullptr) return run_branch_request(task, shard, out);
  if (task.as<Transaction>()) return run_transaction(task, shard, out);
  if (task.as<DigestRequest>()) return read_digests(task, shard);
  if (const TransferStep* const step = task.as<TransferStep>()) {
    // The copy waits for space, and can be cancelled. A handover has to end, because clients wait for it.
    if (step->imports && !gate_.is_closed() && shard.records().reserve_refuses(kDenyOom))
      return refuse_task(task, out, kDiskReserveError);
    return shard.transfer_step(step->request, host_.turn.now_ms(), out);
  }
  count_holders(*task.as<HoldersRequest>(), shard);
  return Outcome::kDone;
}

CommandResult TaskRunner::run_command(Task& task, Shard& shard, resp::OutputBuffer& out) {
  resp::Writer writer = task.reply_writer(out);
  Call call = host_.turn.make_call(task, writer);
  Stopwatch watch;
  const size_t before = out.size();
  // No other command may take the element first, so a woken command cannot wait for rows.
  const bool woken = task.has_blocked() && task.awaited().woken_by;
  CommandResult result = run_and_notify(shard, call, task.consistency, woken);
  task.elapsed_ns += watch.lap_ns();
  if (result.outcome == TaskOutcome::kHeld && task.state && task.state->holds_locks()) task.state.reset();
  if (result.replied()) host_.account(task, call, task.elapsed_ns, out.view().substr(before));
  return result;
}

TaskOutcome TaskRunner::read_at_follower(Task& task, Shard& shard, int64_t now_ms, resp::OutputBuffer& out) {
  resp::Writer writer = task.reply_writer(out);
  Call call = host_.turn.make_call(task, writer);
  call.now_ms = now_ms;
  Stopwatch watch;
  const size_t before = out.size();
  const TaskOutcome outcome = shard.commands().read_at_follower(call);
  if (outcome == TaskOutcome::kDone) host_.account(task, call, watch.lap_ns(), out.view().substr(before));
  return outcome;
}

// Runs a blocking command, and takes its effect back. Of a write, only an error is worth replying.
CommandResult TaskRunner::run_probe(Task& task, Shard& shard, resp::OutputBuffer& out) {
  resp::Writer writer = task.reply_writer(out);
  Call call = host_.turn.make_call(task, writer);
  call.bulk_threshold = 0;
  call.can_postpone = false;
  call.translate(shard.database_map(Level::kStrong));
  ShardTransaction trial = shard.transaction(Level::kStrong);
  if (shard.lock_gate().blocks(*task.spec, call, true)) return Outcome::kWait;
  CHECK(trial.begin(host_.turn.now_ms(), false).ok());
  const Outcome outcome = trial.run(call);
  trial.discard();
  if (outcome != Outcome::kDone) return outcome;
  if ((task.spec->flags & kWrite) == 0 || out.view().starts_with('-'))
    return shard.records().confirm(Level::kStrong, depends_on_unsettled_writes(task, shard));
  out.clear();
  writer.ok();
  return Outcome::kDone;
}

CommandResult TaskRunner::run_branch_request(Task& task, Shard& shard, resp::OutputBuffer& out) {
  BranchRequest& request = *task.branch_request();
  resp::Writer unused = task.reply_writer(out);
  Participant::Environment environment{host_.turn.make_call(request.header.options, unused),
                                       host_.turn.monotonic_now_ms(), host_.turn.settings().max_clock_skew_ms};
  environment.hands_over_slots = gate_.hands_over(shard.id());
  environment.applies_bulk_writes = shard.lock_gate().intents().may_exist() && shard.bulk_applier().makes_progress();
  environment.call.importer = task.consistency.importer;
  environment.call.reply_route = host_.turn.reply_route(task) | kAcrossShards | kFromBranch;
  environment.call.transaction = mix64(request.header.id.process, request.header.id.number);
  if (shard.notices().active()) set_tracking_client(request.header, shard);
  // A run may reach this shard through its home before the subscription of its client's node does.
  environment.misses_invalidations =
      request.header.is_run && request.header.client != 0 && !shard.notices().notifies_caller();
  const bool is_repeated = is_repeated_commit(request, shard);
  CommandResult result = shard.participant().handle(request, environment, out);
  // Recovery may have committed the branch first. The client's reply must still follow the branch's notifications.
  if (is_repeated && result.replied() && pending_.holds_any(shard.id())) {
    result.outcome = TaskOutcome::kHeld;
    result.completion.follows_commit = true;
  }
  hold_or_publish(task, result);
  return result;
}

// A write with a quorum waits for it. Any other task that is done publishes its notifications now.
void TaskRunner::hold_or_publish(const Task& task, CommandResult& result) {
  if (result.outcome == TaskOutcome::kDone && task.consistency.write.is_set()) result.outcome = TaskOutcome::kHeld;
  if (result.outcome == TaskOutcome::kDone && !result.events.empty()) pending_.publish_at_once(task.shard, result);
}

void TaskRunner::set_tracking_client(const TransactionHeader& header, Shard& shard) const {
  const bool is_remote = shard.clustered() && header.client_node != host_.nodes().me;
  const std::optional<unsigned> node = is_remote ? host_.find_node(header.client_node) : std::nullopt;
  if (header.client == 0 || (is_remote && !node)) return shard.notices().clear_caller();
  shard.notices().set_caller(header.client | (node ? uint64_t{*node + 1} << ChangeNotices::kClientIdBits : 0),
                             Level::kStrong);
}

CommandResult TaskRunner::end_unblocked(Task& task, Shard& shard, resp::OutputBuffer& out) {
  if (task.is_ticketed_call()) task.ticket.since = shard.replica().applied_index();
  if (!task.remembers_unblock()) {
    write_unblocked(task.blocking->unblock, task.protocol, out);
    return shard.records().confirm(task.level(), depends_on_unsettled_writes(task, shard));
  }
  resp::Writer writer = task.reply_writer(out);
  const CommandSpec& ending = task.blocking->unblock == Unblock::kWithError ? kEndWithError : kEndAsTimeout;
  Call call = host_.turn.make_call(ending, task.words(), task.database, task.options, writer, nullptr);
  call.once = &*task.consistency.id;
  return run_and_notify(shard, call, task.consistency, true);
}

CommandResult TaskRunner::run_transaction(Task& task, Shard& shard, resp::OutputBuffer& out) {
  CommandResult result = TransactionRunner(host_, task, shard, out).run();
  const Transaction& transaction = *task.as<Transaction>();
  if (!transaction.aborted && !transaction.refused) hold_or_publish(task, result);
  return result;
}

CommandResult TaskRunner::read_digests(Task& task, Shard& shard) {
  bool complete = true;
  shard.digests().forget_missing_rows();
  for (WatchedKey& key : task.as<DigestRequest>()->keys) {
    const Database stored = shard.database_map(task.level()).stored(key.database);
    if (shard.lock_gate().blocks(KeyRef(stored, key.name), task.level() == Level::kStrong)) return Outcome::kWait;
    const std::optional<uint64_t> digest =
        shard.digests().visible(KeyRef(key.database, key.name), task.level(), host_.turn.now_ms());
    complete &= digest.has_value();
    key.digest = digest.value_or(0);
  }
  if (!complete) return Outcome::kFetch;
  return shard.records().confirm(task.level(), depends_on_unsettled_writes(task, shard));
}

void TaskRunner::count_holders(HoldersRequest& request, Shard& shard) {
  CHECK(shard.replica().exists());
  if (request.index == 0) {
    // A replica that has a Raft entry also has the weak writes in its context.
    const std::optional<consensus::Index> index = shard.control().settle_applied(boot_ns());
    if (!index) return;
    request.index = *index;
  }
  request.holders = shard.replica().followers_with(request.index);
}

CommandResult TaskRunner::write_blindly(Task& task, Shard& shard, resp::OutputBuffer& out) {
  resp::Writer writer(out, task.protocol);
  CommandResult result(TaskOutcome::kHeld);
  const DatabaseMap map = *shard.quorums()->notice().databases();
  const Result<Dot> written = shard.quorums()->blind_writes()->write(host_.turn.now_ms(), [&](Evaluation& evaluation) {
    Result<> outcome;
    evaluation.set_active_protocol(host_.turn.active_protocol());
    evaluation.notifier().set_classes(wanted_events_ & ~static_cast<uint32_t>(EventClass::kNewKey));
    task.for_each_command([&](const CommandSpec& spec, Database database, std::span<const std::string_view> words) {
      Call call = host_.turn.make_call(spec, words, database, task.options, writer, nullptr);
      call.evaluation = &evaluation;
      call.memory_rules = nullptr;  // a blind write has nothing but its arguments
      call.translate(map);
      const size_t before = out.size();
      Stopwatch watch;
      const RunningCommandScope running(spec);
      CHECK(run_data_command(spec, call) == Outcome::kDone);
      const std::string_view reply = out.view().substr(before);
      host_.account(task, call, watch.lap_ns(), reply);
      // Clients retry after this error, so the rest of a transaction must not take effect.
      if (classify_reply(reply).cause == ErrorClass::Cause::kShardDown)
        outcome = Error{ErrorCode::kInvalid, std::string(reply.substr(1, reply.find('\r') - 1))};
      if (task.as<Transaction>()) task.as<Transaction>()->reply_ends.push_back(out.size());
    });
    result.events.swap(evaluation.events());
    for (Event& event : result.events) event.database = map.selected(event.database);
    return outcome;
  });
  if (!written) {
    out.clear();
    return refuse_task(task, out, written.error().message);
  }
  sessions_.wrote_blindly(task, *written);
  // Even W 1 waits: for this node's own hint store.
  if (!task.consistency.write.is_set()) task.consistency.write = {Quorum::Kind::kNumber, 1};
  return result;
}

}  // namespace capstan
