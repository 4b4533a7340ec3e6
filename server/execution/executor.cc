#include "server/execution/executor.h"

#include <algorithm>
#include <utility>

#include "base/wall_clock_control.h"
#include "server/config/memory_plan.h"
#include "server/execution/forwarding/call_batches.h"
#include "server/execution/resharding/transfer_driver.h"
#include "server/execution/resharding/transfer_reporter.h"
#include "server/execution/task_size.h"
#include "server/execution/task_tracing.h"
#include "server/execution/transactions/transaction_manager.h"
#include "server/shard/bulk/bulk_applier.h"
#include "server/shard/commands/record_committer.h"
#include "server/shard/eviction/evictor.h"
#include "server/shard/quorums/shard_quorums.h"
#include "server/shard/transactions/participant.h"

namespace capstan {
namespace {

// Of the arguments of queued tasks. A client that sends and disconnects, over and over, leaves its writes here; beyond
// this bound, writes that have to wait for memory are refused.
size_t max_waiting_bytes(const Settings& settings) {
  return std::clamp<size_t>(4 * plan_memory(settings).clients, 32 << 20, 1 << 30);
}

bool is_strong_scan(const Task& task, const Shard& shard) {
  return task.as<OwnedArguments>() != nullptr && task.spec->is(kSpansKeyspace) && !task.writes() &&
         (task.level() == Level::kStrong || !shard.clustered());
}

}  // namespace

Executor::Executor(const ExecutorHost& host, uint64_t seed)
    : host_(host),
      shards_(host_),
      gate_(host_, shards_),
      replies_(host_, shards_, timeouts_),
      pending_(host_, shards_, queues_, replies_, timeouts_),
      sessions_(host_, shards_, pending_),
      forwarder_(host_, shards_, queues_, replies_, sessions_, timeouts_, seed),
      admission_(host_, shards_, sessions_, forwarder_, timeouts_),
      follower_reads_(host_, shards_, sessions_, gate_, seed),
      read_grants_(host_, shards_, gate_),
      runner_(host_, sessions_, pending_, gate_, receipts_),
      blocking_(host_, shards_, blocked_, queues_, replies_, pending_, runner_),
      transactions_(
          std::make_unique<TransactionManager>(host_, shards_, queues_, replies_, timeouts_, gate_, receipts_, seed)),
      transfer_reporter_(std::make_unique<TransferReporter>(host_, shards_, gate_)),
      transfer_driver_(std::make_unique<TransferDriver>(transactions_->client())) {}

Executor::~Executor() = default;

void Executor::add_shard(std::unique_ptr<Shard> shard) {
  shard->want_events(runner_.wanted_events());
  gate_.configure(*shard);
  shard->participant().set_waiters([this](Database database, std::string_view key, RunLimits::KeyVisitor visit) {
    return blocked_.has_waiters(database, key, visit);
  });
  shards_.add(std::move(shard));
}

bool Executor::drain(ShardId id) {
  const auto uses_shard = [id](const Task& task) { return task.shard == id; };
  for (std::unique_ptr<Task>& task : blocked_.take_if(uses_shard)) refuse_for_closed_shard(std::move(task));
  return queues_.find_if(uses_shard) == nullptr && !pending_.holds_any(id) && !forwarder_.has_calls(id) &&
         !transactions_->has_request(uses_shard);
}

std::unique_ptr<Shard> Executor::remove_shard(ShardId id) {
  pending_.forget_shard(id);
  sessions_.forget_shard(id);
  parked_.forget_shard(id);
  return shards_.remove(id);
}

// A shard that was merged away had ended all its transactions, as their home and as a participant.
void Executor::refuse_for_closed_shard(std::unique_ptr<Task> task) {
  const bool was_deleted = gate_.layout().was_deleted(task->shard);
  if (was_deleted && !task->ticket.is_lost && gate_.is_misrouted(*task)) return reroute(std::move(task));
  resp::OutputBuffer error;
  if (const BranchRequest* const request = task->branch_request();
      request != nullptr && was_deleted && !task->ticket.is_lost) {
    const bool commits = request->kind == BranchRequest::Kind::kCommit;
    error.append(BranchReply{commits ? BranchReply::Status::kCommitted : BranchReply::Status::kAborted}.encode());
  } else {
    refuse_task(*task, error, closed_shard_error(task->shard));
  }
  if (task->remote) task->remote->shown.emplace();
  replies_.complete(std::move(task), error.view(), 0);
}

void Executor::want_events(uint32_t classes) {
  runner_.want_events(classes);
  for (const auto& shard : shards_) shard->want_events(classes);
}

// The tasks go first, because a long read holds a lock in its shard.
void Executor::clear() {
  transactions_->stop();
  queues_.clear();
  pending_.clear();
  for (const auto& shard : shards_.observe()) parked_.forget_shard(shard->id());
  blocked_.release_locks();
  shards_.clear();
}

// ---- commands and tasks

void Executor::run_forwarded(const ForwardedCommand& command, std::span<const std::string_view> arguments) {
  const auto as_task = [&] {
    return make_task(command, command.shard, {command.consistency}, *command.spec, OwnedArguments(arguments));
  };
  if (!shards_.accepts(command.shard)) [[unlikely]]
    return refuse_for_closed_shard(as_task());
  if (forward_in_group(command, command.shard, command.consistency, *command.spec, arguments)) return;
  Shard& shard = shards_[command.shard];
  if (!runs_at_once(shard, *command.spec, command.consistency, command.reply_to.client)) return submit(as_task());
  std::unique_ptr<CommandState> state;
  scratch_.clear();
  resp::Writer writer = command.reply_writer(scratch_);
  Call call = host_.turn.make_call(*command.spec, arguments, command.database, command.options, writer, &state);
  call.reply_route = kThroughTask | kToOtherWorker;
  CommandResult result = run(shard, call, command.consistency, command.reply_to.client);
  if (!result.replied()) return proceed(as_task(), std::move(result), {});
  host_.sink.note_evaluated(command.shard, command.reply_to.client, scratch_.view());
  if (result.outcome == TaskOutcome::kHeld)
    return hold(shard, command, command.consistency, scratch_.view(), std::move(result));
  host_.sink.deliver(command.reply_to, scratch_.view(), shard.keys_in(command.database));
}

void Executor::submit(std::unique_ptr<Task> task) {
  if (!shards_.accepts(task->shard)) [[unlikely]]
    return refuse_for_closed_shard(std::move(task));
  scratch_.clear();
  CommandResult result = try_now(*task, scratch_);
  proceed(std::move(task), std::move(result), scratch_.view());
}

void Executor::submit_to(std::string_view node, std::unique_ptr<Task> task) {
  if (!shards_.accepts(task->shard)) return refuse_for_closed_shard(std::move(task));
  const Shard& shard = shards_[task->shard];
  const bool here = !shard.clustered() || node == host_.nodes().me;
  task->pinned = !here || !shard.serves(Level::kLocal);
  const std::optional<unsigned> peer = here ? std::nullopt : host_.find_node(node);
  timeouts_.start(*task);
  if (peer && host_.peers.connected(*peer)) return forwarder_.send(std::move(task), *peer);
  submit(std::move(task));
}

TaskOutcome Executor::refuse_as_late(Task& task, resp::OutputBuffer& out) {
  task.arrived_ms = 0;  // its error says nothing new about the shard
  return refuse_task(task, out, timeouts_.too_late_error());
}

CommandResult Executor::try_now(Task& task, resp::OutputBuffer& out) {
  if (task.deadline.started_ms == 0 && timeouts_.is_too_late(task)) [[unlikely]]
    return refuse_as_late(task, out);
  timeouts_.start(task);
  if (task.consistency.trace.sampled) [[unlikely]]
    task.trace = std::make_unique<TaskTrace>(task.consistency.trace, task.shard, task.remote.has_value());
  const bool is_plain_command = task.as<OwnedArguments>() && !task.remote && !task.spans;
  const bool is_offered = is_plain_command && !task.needs_leader && !task.tracks_keys &&
                          !task.consistency.needs_task() &&
                          follower_reads_.offers(shards_[task.shard], *task.spec, task.consistency);
  task.freshness.read_index_ticket = is_offered ? follower_reads_.ticket() : 0;
  CommandResult result = queues_.contains(ClientShard(task)) ? TaskOutcome::kAgain : attempt(task, out);
  if (result.outcome == TaskOutcome::kDone) reply_turns().note_reply(task, out.size());
  return result;
}

CommandResult Executor::attempt(Task& task, resp::OutputBuffer& out) {
  Shard& shard = shards_[task.shard];
  if (grouper_.is_allowed()) grouper_.take_request(shard, task.reply_to.client, is_groupable(task));
  std::unique_ptr<LockOwner> reservations = std::move(task.reservations);
  std::optional<TaskOutcome> early = screen(task, out);
  if (!early) early = pass_gate(task, out);
  if (!early && task.freshness.read_index_ticket != 0) early = read_at_follower(task, shard, out);
  if (early) return *early;
  using Kind = Admission::Verdict::Kind;
  const Admission::Verdict verdict = admission_.check(task);
  const bool is_delayed = verdict.kind == Kind::kWait || verdict.kind == Kind::kForward;
  if (task.trace) trace_admission(task, is_delayed);
  if (verdict.kind == Kind::kRefuse) return refuse_task(task, out, verdict.error);
  if (verdict.kind == Kind::kWriteBlindly) {
    shards_.wake(task.shard);
    return runner_.write_blindly(task, shard, out);
  }
  // An earlier request may have timed out while this one was queued. One that still has to wait gets its own error.
  if (timeouts_.is_too_late(task) && task.consistency.has_default_timeout && !task.state &&
      timeouts_.left_ms(task) < 0 && verdict.kind != Kind::kWait && !admission_.lacks_replica(task) &&
      !parked_.holds(shard, task.level())) [[unlikely]]
    return refuse_as_late(task, out);
  if (is_delayed) return delay(task, shard, verdict.kind == Kind::kForward, out);
  if (const std::optional<TaskOutcome> outcome = admit(task, shard, out)) return *outcome;
  serve_blocked();
  CommandResult result = task.trace ? run_traced(host_, runner_, task, shard, out) : runner_.run(task, shard, out);
  // Time spent in or behind a sliced command that advances does not count towards the timeouts.
  if (result.outcome == TaskOutcome::kAgain && shard.records().evaluation().locks().any_held())
    timeouts_.note_progress(task, host_.turn.monotonic_now_ms());
  if (releases_locks(task)) blocked_.retry_deferred();  // blocked clients come before the next command
  if (result.outcome == TaskOutcome::kWait) result.outcome = await_lock(task, std::move(reservations), out);
  return result;
}

// Returns nullopt unless the task's own history keeps it from running here.
[[gnu::always_inline]] inline std::optional<TaskOutcome> Executor::screen(Task& task, resp::OutputBuffer& out) {
  if (task.ticket.number != 0 && is_for_other_term(task, shards_.peek(task.shard))) return TaskOutcome::kForward;
  if (task.ticket.is_lost) [[unlikely]] {
    if (const std::optional<TaskOutcome> outcome = lost_calls_.resolve(task, out)) return outcome;
  }
  if (lacks_earlier_writes(task)) [[unlikely]]
    return TaskOutcome::kFetch;
  if (task.blocking->unblock != Unblock::kNo && !task.remembers_unblock()) [[unlikely]] {
    write_unblocked(task.blocking->unblock, task.protocol, out);
    return TaskOutcome::kDone;
  }
  if (departed_.leaves_with_client(task) ||
      (timeouts_.has_failures(task.reply_to.client) && timeouts_.is_dropped(task))) [[unlikely]]
    return refuse_task(task, out, "CLUSTERDOWN the client closed its connection while the shard was unavailable");
  if (task.remote && forwarder_.has_broken_chain(task)) return TaskOutcome::kForward;
  if (task.pinned) return refuse_task(task, out, "CLUSTERDOWN the replica is unreachable or still catching up");
  // By a wrong clock, live keys may seem expired. A follower's STRONG commands use the leader's time. Like the rest of
  // a node's start, this wait counts towards no timeout.
  if (wall_clock_is_unchecked && (task.level() != Level::kStrong || shards_.leads(task.shard))) {
    timeouts_.note_progress(task, host_.turn.monotonic_now_ms());
    return TaskOutcome::kWait;
  }
  return std::nullopt;
}

// The task needs another node, a leader or a more recent state. A run has locks elsewhere, so it soon gives up.
TaskOutcome Executor::delay(Task& task, Shard& shard, bool forwards, resp::OutputBuffer& out) {
  if (const int64_t waited_ms = timeouts_.waited_ms(task); waited_ms > 0) {
    const bool lacks_replica = admission_.lacks_replica(task);
    const BranchRequest* const request = task.branch_request();
    const bool is_of_run = task.is_run() || (request != nullptr && request->header.is_run && !request->calls.empty());
    if (is_of_run && (lacks_replica || !forwards) && waited_ms > transactions_->run_patience_ms(shard))
      return task.is_run() ? TaskOutcome::kReturned : refuse_task(task, out, kRunReturnedError);
    if (lacks_replica) task.deadline.grace_end_ms = 0;
    // An earlier request has the same deadline, and its end decides whether this one gets more time. For the same
    // reason, a call ends before the calling node gives up those that are queued behind it.
    const ClientShard key(task);
    const bool restarts = task.consistency.has_default_timeout;
    const bool ends_early = restarts && queues_.contains(key) && queues_.back(key) != &task;
    const int64_t left_ms = ends_early ? timeouts_.lock_time_left_ms(task) : timeouts_.left_ms(task);
    if (left_ms < 0 && !(restarts && sessions_.has_unanswered(key, kAnyUnanswered)))
      return refuse_task(task, out, admission_.timeout_error(task, parked_.holds(shard, task.level())));
  }
  if (forwards) return TaskOutcome::kForward;
  if (task.level() != Level::kStrong && !task.remote && sessions_.lacks_commit(shard, task.reply_to.client))
    follower_reads_.ask_for_commit(shard);
  return TaskOutcome::kWait;
}

TaskOutcome Executor::wait_or_fail(Task& task, resp::OutputBuffer& out, std::string_view error) {
  return timeouts_.lock_time_left_ms(task) < 0 ? refuse_task(task, out, error) : TaskOutcome::kWait;
}

// Returns nullopt unless a split or merge is in the task's way.
[[gnu::always_inline]] inline std::optional<TaskOutcome> Executor::pass_gate(Task& task, resp::OutputBuffer& out) {
  const SlotGate::Verdict verdict = gate_.check(task);
  if (verdict == SlotGate::Verdict::kRun) [[likely]]
    return std::nullopt;
  if (task.is_run()) return TaskOutcome::kReturned;
  task.restart_long_read();
  task.freshness.read_index_ticket = 0;
  if (verdict == SlotGate::Verdict::kReroute) return TaskOutcome::kMoved;
  if (timeouts_.lock_time_left_ms(task) < 0) return refuse_task(task, out, kSlotsMovingError);
  return admission_.must_forward(task) ? TaskOutcome::kForward : TaskOutcome::kWait;
}

// Returns nullopt if the task has to go to the leader after all.
std::optional<TaskOutcome> Executor::read_at_follower(Task& task, Shard& shard, resp::OutputBuffer& out) {
  using Kind = FollowerReads::Verdict::Kind;
  const FollowerReads::Verdict verdict =
      follower_reads_.check(shard, task.freshness.read_index_ticket, task.reply_to.client);
  if (verdict.kind == Kind::kWait) return TaskOutcome::kWait;
  if (verdict.kind == Kind::kRun) {
    if (!reply_turns().admits(task, &shard)) return TaskOutcome::kWait;
    if (!reply_window().admits(task)) return throttle(task, out);
    const TaskOutcome outcome = runner_.read_at_follower(task, shard, verdict.now_ms, out);
    if (outcome != TaskOutcome::kForward) return outcome;
  }
  task.freshness.read_index_ticket = 0;
  return std::nullopt;
}

void Executor::wake_follower_reads() {
  if (std::exchange(seen_follower_changes_, follower_reads_.changes()) != follower_reads_.changes()) queues_.wake();
}

// What the task has learnt of its old shard means nothing in the new one, which has all earlier writes to the slots.
void Executor::reroute(std::unique_ptr<Task> task) {
  if (task->remote) return forwarder_.refuse(*task);
  task->freshness.seen.reset();
  task->freshness.read_ticket = {};
  task->freshness.before_write.strong_entry = 0;
  task->reservations.reset();
  task->forwarded = false;
  task->ticket.number = 0;
  host_.sink.reroute(std::move(task));
}

// The shard serves the task's level. Returns nullopt if the task may be evaluated now.
[[gnu::always_inline]] inline std::optional<TaskOutcome> Executor::admit(Task& task, Shard& shard,
                                                                         resp::OutputBuffer& out) {
  if (shard.lock_gate().blocks_all() && (task.flags() & kChangeFeed) == 0) [[unlikely]] {
    task.restart_long_read();
    return wait_or_fail(task, out, "LOADING the standby is installing a new copy");
  }
  if (task.remote && !task.remote->batched && !fits_in_memory(task)) [[unlikely]]
    return refuse_task(task, out, host_.turn.settings().request_limit.error(request_size(task)));
  if (departed_.has_left_while_waiting(task)) [[unlikely]] {
    write_unblocked(Unblock::kAbandoned, task.protocol, out);
    return TaskOutcome::kDone;
  }
  if (!reply_turns().admits(task, &shard)) [[unlikely]]
    return TaskOutcome::kWait;
  // A transaction's branches wait at their own shards.
  if (parked_.holds(shard, task.level()) && task.writes() && (!task.spans || shard.serves(task.level()))) [[unlikely]] {
    if (const std::optional<TaskOutcome> outcome = await_credit(task, out)) return outcome;
  }
  // A long read that has begun holds a lock on its key, so it goes on.
  if ((!reply_window().admits(task) || receipts_.holds_back(task)) && (!task.state || task.has_blocked())) [[unlikely]]
    return throttle(task, out);
  if (task.spans) return TaskOutcome::kSpan;
  if (is_strong_scan(task, shard) && shard.participant().table().delays_scan(task.freshness.prepared_before))
      [[unlikely]]
    return wait_or_fail(task, out, "TRYAGAIN a transaction is still being committed");
  if (task.branch_request() != nullptr && lets_waiters_pass(task, shard)) return TaskOutcome::kAgain;
  return std::nullopt;
}

// The client's node has checked the size too, unless it has not heard this node's limit yet. The receipt of a lost call
// has been looked for by now, and a transaction's branch is never refused.
bool Executor::fits_in_memory(const Task& task) {
  const RequestLimit& limit = host_.turn.settings().request_limit;
  const uint64_t cost = task.state ? 0 : limit.cost(request_size(task));
  if (cost <= limit.bytes) host_.sink.expect_memory(cost);
  return cost <= limit.bytes;
}

// Returns nullopt if it is the task's turn. Here overload-timeout takes the place of a default timeout.
std::optional<TaskOutcome> Executor::await_credit(Task& task, resp::OutputBuffer& out) {
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  const uint64_t bytes = task.argument_bytes != 0 ? task.argument_bytes : forwarded_bytes(task);
  if (task.fetches.has_fetched() && ParkedWrites::keeps_turn_during_fetch(bytes)) return std::nullopt;
  const std::optional<int64_t> moved_ms = parked_.park(ClientShard(task), task.level(), bytes, now_ms);
  if (!moved_ms) return std::nullopt;
  if (task.branch_request() != nullptr) task.branch_request()->was_parked = task.consistency.has_default_timeout;
  if (task.consistency.has_default_timeout || task.state) timeouts_.note_progress(task, now_ms);
  const bool is_overdue =
      now_ms - std::max(task.deadline.started_ms, *moved_ms) > host_.turn.settings().overload_timeout_ms ||
      (task.deadline.timeout_ms >= 0 && timeouts_.lock_time_left_ms(task) < 0);
  if (!is_overdue && queues_.bytes() <= max_waiting_bytes(host_.turn.settings()) + task.argument_bytes)
    return TaskOutcome::kWait;
  return refuse_task(task, out, "OVERLOADED no memory for writes, the disk does not keep up");
}

// A command that has waited for a while keeps younger transactions away from its keys, so that they cannot starve it.
TaskOutcome Executor::await_lock(Task& task, std::unique_ptr<LockOwner> reservations, resp::OutputBuffer& out) {
  constexpr int64_t kReserveAfterMs = 10;
  Shard& shard = shards_[task.shard];
  if (task.branch_request() != nullptr) return TaskOutcome::kWait;  // it has its own patience
  if (const int64_t waited_ms = timeouts_.waited_ms(task); !reservations && waited_ms >= kReserveAfterMs)
    reservations = std::make_unique<LockOwner>(LockAge{(host_.turn.now_ms() - waited_ms) * 1000});
  const bool by_branch = shard.lock_gate().take_branch_conflict(reservations.get());
  if (const int64_t now_ms = host_.turn.monotonic_now_ms(); !by_branch || shard.participant().table().works_in_slices())
    timeouts_.note_progress(task, by_branch ? now_ms : shard.bulk_applier().last_progress_ms(now_ms));
  const TaskOutcome outcome = wait_or_fail(
      task, out, by_branch ? "TRYAGAIN a transaction or a long script has locked the key" : kBulkWriteError);
  if (outcome == TaskOutcome::kWait) task.reservations = std::move(reservations);
  return outcome;
}

// A commit and the next call for the same key often arrive together. The commands that have waited run in between.
bool Executor::lets_waiters_pass(Task& task, Shard& shard) {
  BranchRequest& request = *task.branch_request();
  const int64_t now_ms = host_.turn.now_ms();
  if (request.calls.empty() || !shard.lock_gate().is_contended(now_ms) || std::exchange(request.has_yielded, true))
    return false;
  if (shard.lock_gate().should_retry(now_ms)) retry_locked_out();
  return true;
}

void Executor::retry_locked_out() {
  blocked_.retry_deferred();
  queues_.wake();
}

// A STRONG request sees its client's earlier weak writes, and with SESSION those that it has read. Other workers know
// about the other shards.
bool Executor::lacks_earlier_writes(const Task& task) const {
  // A flush must also remove what the node's other connections have written.
  const bool is_flush = task.spans && !task.remote && task.as<OwnedArguments>() && task.spec->is(kSpansKeyspace);
  return (task.wrote_weakly || task.consistency.session || is_flush) && !task.spanning->earlier_writes &&
         task.level() == Level::kStrong && host_.turn.settings().cluster && !task.options.confined &&
         host_.turn.router().table().size() > 1 && (task.spans || task.invokes_script());
}

// The task was admitted as a transaction. Or it has turned out to need one, without an effect, and is converted.
void Executor::span(std::unique_ptr<Task> task) {
  if (task->spans) return transactions_->submit(std::move(task));
  if (task->remote && task->level() != Level::kStrong)
    return encode_notice(*task, Answer::Outcome::kSpans, host_.peers.to_peer(task->remote->node));
  const ClientShard key(*task);
  make_spanning(*task, host_.turn);
  ++task->spanning.edit().conversions;
  task->elapsed_ns = 0;
  queues_.put_back(std::move(task), host_.turn.monotonic_now_ms());
  if (converted_request_waits()) pending_.hold_up_queue(key);
  queues_.retry_soon(key);
}

// A calling node gives up after the timeout, unless the command has blocked.
TaskOutcome Executor::throttle(Task& task, resp::OutputBuffer& out) {
  if (task.remote && !task.has_blocked() && timeouts_.left_ms(task) < 0)
    return refuse_task(task, out, "OVERLOADED earlier replies are still on their way to the client's node");
  reply_window().wait(task);
  return TaskOutcome::kWait;
}

void Executor::stop_waiting_for_replicas(uint64_t client, int64_t timeout_ms) {
  for (const auto& shard : shards_.observe()) {
    queues_.for_each({client, shard->id()}, [&](Task& task) {
      if (task.deadline.timeout_ms > timeout_ms || task.forwarded || !admission_.lacks_replica(task)) return;
      task.deadline.since_ms = host_.turn.monotonic_now_ms() - timeout_ms - 1;
      task.consistency.has_default_timeout = false;
    });
    queues_.retry_soon({client, shard->id()});
  }
}

void Executor::grant_turn(const ClientShard& key, uint64_t place) {
  if (const Task* const first = queues_.runnable_front(key); first != nullptr && first->reply_to.place <= place) {
    reply_turns().grant(*first);
    queues_.retry_soon(key);
  } else if (const std::optional<unsigned> node = sessions_.called_node(key)) {
    replies_.send_turns_message(*node, key.shard, "turn", key.client);
  }
}

void Executor::pause_client(uint64_t client) {
  PausedClients& paused = reply_turns().paused();
  paused.pause(client, host_.turn.monotonic_now_ms());
  for (const auto& shard : shards_.observe()) {
    const std::optional<unsigned> node = sessions_.called_node({client, shard->id()});
    if (!node) continue;
    paused.add_receiver(client, {*node, shard->id()});
    replies_.send_turns_message(*node, shard->id(), "pause", client);
  }
}

void Executor::resume_client(uint64_t client) {
  for (const auto& [node, shard] : reply_turns().paused().resume(client))
    replies_.send_turns_message(node, shard, "resume", client);
}

void Executor::proceed(std::unique_ptr<Task> task, CommandResult&& result, std::string_view reply) {
  if (task->is_ticketed_call() && result.replied()) lost_calls_.before_answer(*task, reply, result);
  const TaskOutcome outcome = result.outcome;
  if (outcome == TaskOutcome::kDone) return replies_.complete(std::move(task), reply);
  timeouts_.start(*task);
  if (outcome == TaskOutcome::kReturned) return replies_.complete(std::move(task), {});
  if (outcome == TaskOutcome::kHeld) return pending_.hold(std::move(task), reply, std::move(result));
  if (outcome == TaskOutcome::kBlock) return blocking_.block(std::move(task), result);
  if (outcome == TaskOutcome::kSpan) return span(std::move(task));
  if (outcome == TaskOutcome::kMoved) return reroute(std::move(task));
  const std::optional<unsigned> node = outcome == TaskOutcome::kForward ? forwarder_.destination(*task) : std::nullopt;
  if (node) return forward(std::move(task), *node);
  enqueue(std::move(task), outcome);
}

// The requests that follow a new task would be admitted like it, unless a split or merge looks at their keys, or their
// connection has had failures.
void Executor::forward(std::unique_ptr<Task> task, unsigned node) {
  const bool may_be_followed = grouper_.is_open() && !task->remote && !task->forwarded && !follows_transfer_ &&
                               !queues_.contains(ClientShard(*task)) && !timeouts_.has_failures(task->reply_to.client);
  forwarder_.send(std::move(task), node);
  if (may_be_followed) grouper_.note_forwarded();
}

void Executor::enqueue(std::unique_ptr<Task> task, TaskOutcome why) {
  const ClientShard key(*task);
  if (queues_.contains(key)) prefetch(*task);
  task->argument_bytes = forwarded_bytes(*task);
  if (queues_.push(std::move(task))) wait(key, why);
}

void Executor::wait(const ClientShard& key, TaskOutcome why) {
  if (why == TaskOutcome::kWait || why == TaskOutcome::kForward) {
    // A single node has no timer that wakes queues, and the reply window resumes its own.
    LockGate& guard = shards_[key.shard].lock_gate();
    if (shards_[key.shard].clustered() || guard.active() || guard.blocks_all() || follows_transfer_) queues_.sleep(key);
    return;
  }
  if (why == TaskOutcome::kAgain && host_.sink.holds_back_for_memory(key)) return;
  // A long read builds its reply over many loop iterations.
  Task* const first = why == TaskOutcome::kAgain ? queues_.runnable_front(key) : nullptr;
  if (first != nullptr && first->state && (first->flags() & (kWrite | kScripting | kBlocking)) == 0) {
    reply_turns().expect_large(*first);
    const CommandState::HeldBytes held = first->state->held_bytes();
    if (!reply_turns().continues_long_read(*first, held.reply + held.working)) first->restart_long_read();
  }
  if (why == TaskOutcome::kAgain) return queues_.retry_soon(key);
  Task& task = *queues_.runnable_front(key);
  queues_.begin_fetch(key);
  if (!lacks_earlier_writes(task)) {
    task.fetches.spend(shards_[key.shard]);
    return shards_[key.shard].fetch([this, key, &task] {
      if (shards_[key.shard].keyspace().fetcher().has_given_up()) task.fetches.use_up();
      queues_.end_fetch(key);
    });
  }
  host_.sink.collect_unsettled_writes(task, [this, key, &task](ShardClocks writes) {
    task.spanning.edit().earlier_writes = std::make_unique<ShardClocks>(std::move(writes));
    queues_.end_fetch(key);
  });
}

// A client's pipelined reads wait for the disk and for the replicas together.
void Executor::prefetch(Task& task) {
  admission_.begin_read(task);
  if (!task.as<OwnedArguments>() || task.spans) return;
  const Call call{.spec = task.spec, .args = task.words(), .database = task.database};
  shards_[task.shard].prefetch(call, task.level());
}

void Executor::run_queue(const ClientShard& key) {
  const RequestGrouper::Scope scope = allow_groups();
  while (Task* const task = queues_.runnable_front(key)) {
    scratch_.clear();
    CommandResult result = task->fetches.attempt(shards_[key.shard], [&] { return attempt(*task, scratch_); });
    const TaskOutcome outcome = result.outcome;
    const std::optional<unsigned> node =
        outcome == TaskOutcome::kForward ? forwarder_.destination(*task) : std::nullopt;
    const bool stays =
        outcome == TaskOutcome::kWait || outcome == TaskOutcome::kFetch || outcome == TaskOutcome::kAgain;
    if (stays || (outcome == TaskOutcome::kForward && !node)) return wait(key, outcome);
    node ? forwarder_.send(queues_.pop(key), *node) : proceed(queues_.pop(key), std::move(result), scratch_.view());
  }
}

// ---- blocking commands

int64_t Executor::next_timeout_ms() const {
  if (blocked_.any_ready()) return 0;
  return std::min({timers_.next_due_ms(), blocked_.next_deadline_ms(), blocked_.next_claim_ms(),
                   transactions_->next_run_ms(), follower_reads_.next_request_ms(), replies_.next_turn_ms(),
                   follows_transfer_ ? next_report_ms_ : INT64_MAX});
}

void Executor::unblock(uint64_t client, ShardId shard, Unblock how) {
  if (!forwarder_.unblock({client, shard}, how)) blocking_.unblock({client, shard}, how);
}

// ---- other nodes

void Executor::on_call(unsigned node, std::unique_ptr<Task> task) {
  task->reply_to.client = remote_client_id(node, task->reply_to.client);
  task->remote->node = node;
  const uint64_t bytes = sizeof(Task) + forwarded_bytes(*task);
  call_bytes_ += bytes;
  task->remote->memory = CountedBytes(&call_bytes_, {bytes});
  if (!task->is_internal()) task->arrived_ms = host_.turn.monotonic_now_ms();
  submit(std::move(task));
}

// The keys of several calls are prefetched together, as for a local pipeline.
Result<> Executor::on_calls(unsigned node, std::span<const std::string_view> message) {
  const RequestGrouper::Scope scope = allow_groups();
  CallBatchReader reader(message);
  Shard* const shard = shards_.find(reader.shard());
  std::array<std::unique_ptr<Task>, 16> ahead;
  for (size_t count = ahead.size(); count == ahead.size();) {
    for (count = 0; count < ahead.size() && (ahead[count] = reader.next()); ++count) {
      const Task& task = *ahead[count];
      if (shard != nullptr && task.spec != nullptr && task.words().size() > 1)
        prefetcher_.add(shard->keyspace(), task.words()[1], task.writes());
    }
    prefetcher_.run();
    for (std::unique_ptr<Task>& task : std::span(ahead).first(count)) {
      if (task->spec != nullptr) {
        on_call(node, std::move(task));
      } else {
        encode_unsupported(std::to_string(task->reply_to.place), host_.nodes().me, host_.peers.to_peer(node));
      }
    }
  }
  if (!reader.ok()) return Error{ErrorCode::kInvalid, "malformed batch of calls"};
  return {};
}

Result<> Executor::on_answers(unsigned node, std::span<const std::string_view> message) {
  return read_answers(message, [this, node](const Answer& answer) { forwarder_.on_answer(node, answer); });
}

void Executor::on_leads(unsigned node, ShardId shard, consensus::Term term) {
  forwarder_.on_announcement(node, shard, term != 0);
  if (!shards_.hear_leader(node, shard, term)) return;
  forwarder_.on_new_leader(shard, false);
  queues_.wake();
}

Result<> Executor::on_quorum_message(unsigned node, ShardId shard, std::span<const std::string_view> words) {
  ShardQuorums* const quorums = shards_[shard].quorums();
  if (quorums == nullptr) return {};
  shards_.wake(shard);
  queues_.wake();
  return quorums->receive(host_.nodes().all[node].name, words);
}

Result<> Executor::on_read_index_message(unsigned node, Shard& shard, std::span<const std::string_view> words) {
  Result<ReadIndexMessage> message = ReadIndexMessage::decode(words);
  if (!message) return message.error();
  if (message->kind == ReadIndexMessage::Kind::kAsk) {
    read_grants_.on_request(node, shard, message->round);
  } else {
    follower_reads_.on_answer(node, shard, std::move(*message));
    wake_follower_reads();
  }
  return {};
}

Result<> Executor::on_replica_message(unsigned node, ShardId shard, std::span<const std::string_view> words) {
  if (words[0] == kCommitMessage) return follower_reads_.on_commit(shards_[shard], words.subspan(3));
  if (words[0] == kWindowMessage) {
    const auto grant = [&](uint64_t client) { grant_turn({client, shard}, UINT64_MAX); };
    return replies_.on_window_message(node, shard, words.subspan(3), grant);
  }
  if (words[0] == kAnsweredMessage) return forwarder_.on_answered(shard, words.subspan(3));
  if (words[0] == kQuorumMessage) return on_quorum_message(node, shard, words);
  if (words[0] == kReadIndexMessage) return on_read_index_message(node, shards_[shard], words);
  if (words[0] == kBarrierMessage) {
    shutdown_barrier_.receive(node, shard, words[3]);
    return {};
  }
  if (words[0] == kReadsMessage) {
    shards_[shard].add_shared_reads(words[3]);
    return {};
  }
  return shards_[shard].driver().receive(host_.nodes().all[node].name, words, boot_ns());
}

void Executor::on_peer_connected(unsigned node) {
  shards_.peer_connected(node);
  lost_calls_.on_peer_connected();
  reply_window().acknowledged({node, true}, UINT64_MAX);
  queues_.wake();
}

void Executor::on_peer_lost(unsigned node) {
  shards_.peer_lost(node);
  blocking_.on_peer_lost(node);
  forwarder_.on_peer_lost(node);
  reply_window().acknowledged({node, true}, UINT64_MAX);
  queues_.wake();
}

// ---- splits and merges

// Blocked commands on the slots must not be woken after the release. They wait at the gate instead.
void Executor::adopt_layout(cluster::LayoutSnapshot layout) {
  host_.turn.set_slot_table(layout->slot_table().value());
  follows_transfer_ = !layout->is_initial();
  forwarder_.split_groups();  // the transfer's reports look at the keys of each call
  gate_.adopt(std::move(layout));
  blocking_.leave_if([this](const Task& task) { return gate_.check(task) != SlotGate::Verdict::kRun; });
  queues_.wake();
  next_report_ms_ = 0;
}

void Executor::worker_adopted(uint64_t revision, unsigned workers) {
  gate_.worker_adopted(revision, workers);
  next_report_ms_ = 0;
}

std::optional<cluster::TransferReport> Executor::report_on_transfer() {
  constexpr int64_t kClosedIntervalMs = 1;
  constexpr int64_t kOpenIntervalMs = 10;
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  if (now_ms < next_report_ms_) return std::nullopt;
  next_report_ms_ = now_ms + (gate_.is_closed() ? kClosedIntervalMs : kOpenIntervalMs);
  const bool guarded = gate_.refresh();
  if (guarded) queues_.wake();  // also for their timeouts
  follows_transfer_ = guarded || gate_.layout().transfer;
  return transfer_reporter_->report([this](absl::FunctionRef<bool(const Task&)> matches) {
    return queues_.find_if(matches) != nullptr || forwarder_.has_call(matches) || transactions_->has_request(matches);
  });
}

// ---- the loop

bool Executor::run_ready() {
  shards_.wake_due();
  timers_.run_due(host_.turn.monotonic_now_ms());
  const auto run_key = [this](const ClientShard& key) { run_queue(key); };
  if (reply_window().has_resumable()) reply_window().resume(run_key);
  queues_.drain_ready(run_key);
  reply_turns().resume(run_key);
  replies_.announce_room();
  parked_.resume(host_.turn.monotonic_now_ms(), run_key);
  transactions_->run();
  blocking_.serve();
  blocking_.time_out();
  follower_reads_.send_requests();
  scratch_.clear();  // frees the memory of a large reply
  return can_go_on();
}

bool Executor::can_go_on() const {
  return queues_.any_ready() || parked_.can_resume() || replies_.window().has_resumable() ||
         transactions_->next_run_ms() == 0;
}

void Executor::journal_advanced() {
  const auto stopped_serving = [this](ShardId shard) { blocking_.leave(shard); };
  const auto new_leader = [this](ShardId shard, bool after_silence) { forwarder_.on_new_leader(shard, after_silence); };
  const bool changed =
      host_.turn.settings().cluster && shards_.journal_advanced(boot_ns(), {stopped_serving, new_leader});
  pending_.release();
  read_grants_.release();
  follower_reads_.advance();
  wake_follower_reads();
  if (changed) queues_.wake();
}

bool Executor::turn(int64_t now_ms) {
  bool more = false;
  shards_.for_each_awake([&](Shard& shard) {
    bool has_more = shard.turn(now_ms);
    for (CommandResult& result : shard.records().take_background_results()) {
      if (shard.clustered()) {
        pending_.hold_events(shard, std::move(result));
      } else {
        host_.sink.publish_events(result.events);
      }
    }
    if (shard.lock_gate().should_retry(now_ms)) {
      retry_locked_out();
      has_more = true;
    }
    more |= has_more;
    shards_.end_visit(shard, has_more || shard.overloaded());
  });
  more |= parked_.can_resume();
  timeouts_.forget_old();
  return more;
}

void Executor::check_deadlines() {
  pending_.check_deadlines();
  forwarder_.check_deadlines();
  lost_calls_.tick();
  reply_window().age_paces();
  sessions_.forget_closed(queues_);
  queues_.wake();
}

void Executor::fail_waiting_tasks(std::string_view error) {
  const auto waits = [this](const Task& task) {
    return !task.remote && queues_.runnable_front(ClientShard(task)) == &task;
  };
  while (const Task* const task = queues_.find_if(waits)) replies_.fail(queues_.pop(ClientShard(*task)), error);
}

bool Executor::finish_handover() {
  const bool is_done = shutdown_barrier_.advance() && !queues_.any_ready() && parked_.empty() && pending_.empty() &&
                       forwarder_.idle() && transactions_->idle();
  if (!is_done && !shutdown_barrier_.has_timed_out()) return false;
  for (const auto& shard : shards_) {
    if (shard->replica().exists()) shard->control().announce_stop();
  }
  return true;
}

}  // namespace capstan
