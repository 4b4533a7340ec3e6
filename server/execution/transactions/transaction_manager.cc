#include "server/execution/transactions/transaction_manager.h"

#include <absl/container/flat_hash_set.h>

#include <algorithm>

#include "base/check.h"
#include "base/shared_bytes.h"
#include "server/execution/forwarding/forwarding.h"
#include "server/execution/transaction_runner.h"
#include "server/scripting/script_engine.h"
#include "server/shard/commands/shard_checks.h"
#include "server/shard/transactions/participant.h"
#include "server/table/key_positions.h"
#include "server/table/reply_limit.h"

namespace capstan {
namespace {

// Each attempt has a stack, and each script an interpreter.
constexpr size_t kMaxRunning = 512;
constexpr size_t kMaxRunningScripts = 32;
// Replies of the worker's own shards come at once, and lead to further requests.
constexpr size_t kMaxRepliesPerTurn = 1024;
constexpr int64_t kCheckIntervalMs = 50;
// Weak writes ignore locks. After so many, a request runs in one step, or it might never end.
constexpr unsigned kMaxDisturbances = 2;

constexpr std::string_view kNoLocksError = "TRYAGAIN the transaction could not lock its keys in time";

// The run has committed. Only the writes to shards that have not confirmed this get the error.
void mark_unconfirmed_writes(SpanningRequest& run, const Coordinator& coordinator, const Router& router) {
  const Remembered committed = std::exchange(run.result, {});
  size_t begin = 0;
  run.task->for_each_command([&](const CommandSpec& spec, Database, Router::Words words) {
    bool unconfirmed = spec.is(kInvokesScript);
    for_each_key(spec, words,
                 [&](size_t i) { unconfirmed |= coordinator.lacks_confirmation(router.shard_of(words[i])); });
    const size_t end = committed.reply_ends[run.result.reply_ends.size()];
    run.result.reply += unconfirmed && (spec.flags & kWrite) != 0 ? encode_error(kNotAppliedError)
                                                                  : committed.reply.substr(begin, end - begin);
    run.result.reply_ends.push_back(run.result.reply.size());
    begin = end;
  });
}

}  // namespace

TransactionManager::TransactionManager(const ExecutorHost& host, const ShardSet& shards, ClientQueues& queues,
                                       TaskReplies& replies, Timeouts& timeouts, SlotGate& gate,
                                       ReceiptWriter& receipts, uint64_t seed)
    : host_(host),
      shards_(shards),
      queues_(queues),
      replies_(replies),
      timeouts_(timeouts),
      gate_(gate),
      receipts_(receipts),
      process_(mix64(seed, host.turn.worker())),
      callback_for_([this](const TransactionId& id, ShardId shard) -> BranchClient::OnReply {
        return [this, id, shard](BranchReply reply) { on_reply(id, shard, std::move(reply)); };
      }) {}

void TransactionManager::submit(std::unique_ptr<Task> task) {
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  if (!task->is_run()) queues_.expect_answer(ClientShard(*task));
  task->deadline.give_grace(now_ms);
  task->argument_bytes = forwarded_bytes(*task);
  task->freshness.read_ticket = {};
  auto request = std::make_unique<SpanningRequest>();
  // One push wakes many blocked commands, which lock the key in turn. For a while they let the next push go first.
  const int64_t yields_ms = task->spanning->tentative ? std::min<int64_t>(task->deadline.timeout_ms / 5, 1000) : 0;
  request->age = {(host_.turn.now_ms() + yields_ms) * 1000, ++arrivals_ << 16 | process_ % (1 << 16)};
  request->arrived_ms = now_ms;
  request->table_epoch = host_.turn.router().table().epoch();
  request->task = std::move(task);
  describe_for_scheduling(*request, host_.turn.router());
  queue_.add(std::move(request));
}

void TransactionManager::run() {
  constexpr int64_t kMaxRunDelayMs = 50;
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  if (now_ms >= next_check_ms_) check_periodically(now_ms);
  if (next_run_ms() > now_ms) return;
  for (const uint64_t number : std::exchange(yielded_, {})) {
    running_.at(number).attempt->advance();
    follow(number);
  }
  for (const uint64_t number : std::exchange(publishing_, {})) {
    running_.at(number).attempt->advance();
    follow(number);
  }
  for (size_t replies = 0; replies < kMaxRepliesPerTurn; ++replies) {
    if (!client_.has_replies() && queue_.next_start_ms() <= now_ms) {
      const TransactionQueue::Capacity capacity{kMaxRunning - running_.size(), kMaxRunningScripts - running_scripts_,
                                                std::min(2 * usual_run_ms_ + 2, kMaxRunDelayMs),
                                                !running_.contains(large_script_)};
      for (TransactionQueue::Batch& batch : queue_.take_startable(now_ms, capacity)) start(std::move(batch));
    }
    if (!client_.has_replies()) break;
    client_.deliver_next();
  }
}

void TransactionManager::check_periodically(int64_t now_ms) {
  next_check_ms_ = now_ms + kCheckIntervalMs;
  recovery_.check(now_ms);
  for (const auto& request : queue_.waiting()) {
    Task& task = *request->task;
    const bool awaits_credit =
        request->attempts == 0 && task.consistency.has_default_timeout && shards_.peek(task.shard).overloaded();
    const bool awaits_memory =
        request->script_claim.is_waiting() || (request->has_large_script && running_.contains(large_script_));
    if (awaits_credit || awaits_memory) timeouts_.note_progress(task, now_ms);
  }
  const auto is_overdue = [this, now_ms](const SpanningRequest& each) {
    return timeouts_.lock_time_left_ms(*each.task) < 0 ||
           (each.task->is_run() && !each.task->ticket.is_lost &&
            now_ms - each.arrived_ms > 2 * run_patience_ms(shards_.peek(each.task->shard)));
  };
  for (auto& request : queue_.take_if(is_overdue)) fail(std::move(request), kNoLocksError);
  return_stuck_runs(now_ms);
}

int64_t TransactionManager::run_patience_ms(const Shard& shard) const {
  constexpr int64_t kShortestMs = 100;
  const int64_t commit_ns =
      shard.replica().exists() ? shard.journal().last_sync_ns() + shard.replica().raft().round_trip() : 0;
  return kShortestMs + 4 * std::max(usual_run_ms_, commit_ns / consensus::kMillisecond);
}

// A run that waits for a lost or busy leader must not keep its locks in the other shards. Slow commits are no reason to
// return, because its requests would need more of them one by one.
void TransactionManager::return_stuck_runs(int64_t now_ms) {
  constexpr int64_t kRecentMs = 100;
  const auto is_stuck = [&](ShardId shard) {
    return !host_.sink.has_leader(shard) || timeouts_.has_computed(host_.sink.leader_of(shard), now_ms - kRecentMs);
  };
  for (auto at = running_.begin(); at != running_.end();) {
    const auto& [number, running] = *at++;
    const Coordinator& coordinator = running.attempt->coordinator();
    if (!coordinator.header().is_run ||
        now_ms - running.attempt->started_ms() <= run_patience_ms(shards_.peek(coordinator.header().id.home)) ||
        std::ranges::none_of(coordinator.awaited(), is_stuck))
      continue;
    for (const auto& request : running.attempt->requests()) request->may_batch = false;
    std::erase(yielded_, number);
    running.attempt->return_run();
    running.attempt->advance();
    follow(number);
  }
}

void TransactionManager::stop() {
  client_.clear();
  yielded_.clear();
  publishing_.clear();
  running_.clear();
  queue_.take_if([](const SpanningRequest&) { return true; });
}

// ---- attempts

TransactionHeader TransactionManager::header_for(const TransactionQueue::Batch& batch) const {
  const Task& task = *batch.requests[0]->task;
  TransactionHeader header{.id = {task.shard, process_, batch.number}, .age = batch.requests[0]->age};
  header.table_epoch = host_.turn.router().table().epoch();
  header.is_run = task.is_run();
  CHECK(batch.requests.back()->task->is_run() == header.is_run, "runs rule 6: runs merge only with runs");
  header.is_batch = batch.requests.size() > 1 || header.is_run;
  header.options = task.options.for_branches();
  header.in_slices = batch.requests[0]->disturbances < kMaxDisturbances;
  if (!header.is_batch || (header.is_run && task.tracks_keys)) {
    header.client = task.reply_to.client % (uint64_t{1} << ChangeNotices::kClientIdBits);
    if (host_.turn.settings().cluster)
      header.client_node = task.remote ? host_.nodes().all[task.remote->node].name : host_.nodes().me;
  }
  if (header.is_run) header.max_reply_bytes = kMaxBatchReplyBytes;
  if (header.is_batch) return header;
  // Scripts and the plans of writes act on the shards' replies, so a gateway's lower limit must not cut those.
  if ((task.flags() & (kWrite | kScripting)) == 0) {
    header.max_reply_bytes = task.max_reply_bytes;
  } else if (const uint64_t configured = host_.turn.settings().output_limit_normal.hard_bytes; configured != 0) {
    header.max_reply_bytes = std::max<uint64_t>(task.max_reply_bytes, configured);
  }
  return header;
}

// False if slots are moving or have moved since a request was admitted, or if its term has ended.
bool TransactionManager::is_still_routed(const TransactionQueue::Batch& batch) {
  return std::ranges::all_of(batch.requests, [this](const auto& request) {
    return request->table_epoch == host_.turn.router().table().epoch() && !gate_.hands_over(request->task->shard) &&
           !is_for_other_term(*request->task, shards_.peek(request->task->shard));
  });
}

void TransactionManager::start(TransactionQueue::Batch batch) {
  TransactionHeader header = header_for(batch);
  Shard& home = shards_[header.id.home];
  const bool is_routed = is_still_routed(batch);
  const bool serves = is_routed && home.serves(Level::kStrong);
  const Result<> begun = serves ? home.participant().begin(header, host_.turn.now_ms()) : Result<>();
  if (!serves || !begun) {
    queue_.release(batch.number, batch.requests);
    for (auto& request : batch.requests)
      serves ? fail(std::move(request), begun.error().message) : hand_back(std::move(request));
    if (!is_routed) queues_.wake();
    return;
  }
  running_scripts_ += batch.requests[0]->has_scripts ? 1 : 0;
  if (batch.requests[0]->has_large_script) large_script_ = batch.number;
  Running& running = running_[batch.number];
  running.phase_since_ms = host_.turn.monotonic_now_ms();
  running.attempt = std::make_unique<TransactionAttempt>(
      TransactionAttempt::Services{host_, shards_, timeouts_, client_, receipts_, callback_for_}, std::move(header),
      std::move(batch.requests));
  running.attempt->advance();
  follow(batch.number);
}

// A call may have opened its branch after the abort had passed it.
void TransactionManager::on_reply(const TransactionId& id, ShardId shard, BranchReply reply) {
  if (const auto running = running_.find(id.number); running != running_.end()) {
    running->second.attempt->on_reply(shard, std::move(reply));
    pace_large_read(*running->second.attempt);
    note_run_progress(running->second);
    running->second.attempt->advance();
    return follow(id.number);
  }
  if (reply.status <= BranchReply::Status::kPrepared) {
    client_.send(shard, {.kind = BranchRequest::Kind::kAbort, .header = {.id = id}},
                 strong_within(host_.turn.settings().strong_timeout_ms), nullptr);
  }
}

// Many reads may have started before the size of any was known. Those without room release their locks, and wait.
void TransactionManager::pace_large_read(TransactionAttempt& attempt) {
  const Coordinator& coordinator = attempt.coordinator();
  if (coordinator.result_bytes() < kLargeBytes) [[likely]]
    return;
  SpanningRequest& request = *attempt.requests()[0];
  const bool can_restart = coordinator.phase() == Coordinator::Phase::kExecuting && !coordinator.header().is_batch &&
                           !request.writes && !request.has_scripts && !request.task->ticket.is_lost &&
                           ReplyTurns::may_wait(*request.task);
  if (!can_restart || replies_.turns().continues_long_read(*request.task, coordinator.result_bytes())) return;
  request.awaits_turn = true;
  timeouts_.note_progress(*request.task, host_.turn.monotonic_now_ms());
  attempt.return_run();
}

// The next batch for the same keys may start once the commit requests are on their way.
void TransactionManager::follow(uint64_t number) {
  Running& running = running_.at(number);
  TransactionAttempt& attempt = *running.attempt;
  const Coordinator& coordinator = attempt.coordinator();
  if (attempt.has_yielded() && coordinator.phase() == Coordinator::Phase::kExecuting) yielded_.push_back(number);
  const TransactionId& id = coordinator.header().id;
  coordinator.phase() == Coordinator::Phase::kPublishing ? void(publishing_.insert(number))
                                                         : void(publishing_.erase(number));
  if (coordinator.phase() > Coordinator::Phase::kDeciding) queue_.note_decision(number);
  if (coordinator.phase() >= Coordinator::Phase::kCommitting && std::exchange(running.uses_keys, false)) {
    queue_.release(number, attempt.requests());
    note_script_progress(attempt);
    for (auto& request : attempt.take_left_out()) queue_.add(std::move(request));
    if (coordinator.phase() == Coordinator::Phase::kCommitting && coordinator.has_decider())
      announce_decision(attempt.requests());
  }
  if (coordinator.may_forget_decision()) shards_[id.home].participant().table().forget(id);
  if (coordinator.phase() != Coordinator::Phase::kDone) return;
  running_scripts_ -= attempt.requests()[0]->has_scripts ? 1 : 0;
  if (coordinator.header().is_run) {
    if (coordinator.ending() == Coordinator::Ending::kCommitted)
      usual_run_ms_ = (3 * usual_run_ms_ + host_.turn.monotonic_now_ms() - attempt.started_ms()) / 4;
    if (attempt.requests().size() == 1 && coordinator.ending() == Coordinator::Ending::kFailed)
      attempt.requests()[0]->may_batch = false;
    for (auto& request : attempt.requests()) conclude_run(std::move(request), coordinator);
  } else {
    if (coordinator.met_bulk_write()) postpone_deadlines(attempt.requests(), INT64_MAX);
    for (auto& request : attempt.requests()) conclude(std::move(request), coordinator);
  }
  running_.erase(number);
  queue_.look_again();
}

// A run takes three commits where each of its requests would take one, so only the current one counts for the timeout.
void TransactionManager::note_run_progress(Running& running) {
  const Coordinator& coordinator = running.attempt->coordinator();
  if (!coordinator.header().is_run || coordinator.phase() == Coordinator::Phase::kDone) return;
  if (std::exchange(running.phase, coordinator.phase()) == coordinator.phase() && coordinator.awaits_replies()) return;
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  const int64_t took_ms = now_ms - std::exchange(running.phase_since_ms, now_ms);
  if (took_ms >= kCheckIntervalMs && !running.attempt->requests()[0]->task->deadline.is_short())
    postpone_deadlines(running.attempt->requests(), took_ms);
}

// Scripts on the same keys run one after the other. Their queue may be longer than a timeout, and still move. Those
// that have lost conflicts may share their commits again, because this worker has had its turn with the keys.
void TransactionManager::note_script_progress(const TransactionAttempt& attempt) {
  const Coordinator& coordinator = attempt.coordinator();
  if (!attempt.requests()[0]->has_scripts || coordinator.header().is_run || !coordinator.has_decider()) return;
  const int64_t took_ms = host_.turn.monotonic_now_ms() - attempt.started_ms();
  for_each_on_same_keys(attempt.requests(), [&](SpanningRequest& request) {
    request.conflicts = 0;
    Task& task = *request.task;
    if (took_ms >= kCheckIntervalMs && task.consistency.has_default_timeout && !task.deadline.is_short())
      postpone_deadline(task, took_ms);
  });
}

// The requests that wait for the attempt's keys have waited for its work as well.
void TransactionManager::postpone_deadlines(const Requests& attempted, int64_t more_ms) {
  for_each_on_same_keys(attempted, [&](SpanningRequest& request) { postpone_deadline(*request.task, more_ms); });
}

void TransactionManager::postpone_deadline(Task& task, int64_t more_ms) {
  timeouts_.postpone(task, std::min(more_ms, timeouts_.stalled_ms(task)));
}

// Visits the attempted requests, and those that wait for one of their keys.
void TransactionManager::for_each_on_same_keys(const Requests& attempted,
                                               absl::FunctionRef<void(SpanningRequest&)> visit) {
  absl::flat_hash_set<uint64_t> keys;
  for (const auto& request : attempted) {
    visit(*request);
    for (const SpanningRequest::KeyUse& key : request->keys) keys.insert(key.hash);
  }
  for (const auto& request : queue_.waiting()) {
    if (std::ranges::any_of(request->keys, [&](const auto& key) { return keys.contains(key.hash); })) visit(*request);
  }
}

// A run that only reads is repeated if its answer is lost, so nothing may follow it before that answer.
void TransactionManager::announce_decision(const Requests& runs) {
  for (const auto& run : runs) {
    const Task& task = *run->task;
    if (!task.is_run() || !run->writes) return;
    task.remote ? encode_notice(task, Answer::Outcome::kDecided, host_.peers.to_peer(task.remote->node))
                : host_.sink.run_decided(task.reply_to);
  }
}

// ---- endings

// The requests of a batch that was too large must not all start again at once.
bool TransactionManager::needs_turn(const Task& task, const Coordinator& coordinator) {
  if (coordinator.error() != kBatchTooLarge || task.ticket.is_lost) return false;
  return replies_.turns().expect_large(task) && ReplyTurns::may_wait(task);
}

// After a failure in a batch, each run is tried alone, because the cause may lie with another one.
void TransactionManager::conclude_run(std::unique_ptr<SpanningRequest> request, const Coordinator& coordinator) {
  using Ending = Coordinator::Ending;
  constexpr unsigned kMaxConflicts = 3;
  Task& task = *request->task;
  Run& run = *task.as<Run>();
  CHECK(run.conflicts < kMaxConflicts, "runs rule 8: a run returns after three conflicts");
  const Ending ending = coordinator.ending();
  if (ending == Ending::kRetry && ++run.conflicts < kMaxConflicts) return retry(std::move(request));
  if (ending == Ending::kFailed && request->may_batch && needs_turn(task, coordinator))
    return hand_back(std::move(request));
  if (ending == Ending::kFailed && std::exchange(request->may_batch, false)) return queue_.add(std::move(request));
  if (ending == Ending::kRetry || ending == Ending::kFailed) return replies_.complete(std::move(request->task), {});
  if (ending == Ending::kUncertain) {
    if (coordinator.error() != kNotAppliedError) return fail(std::move(request), coordinator.error());
    mark_unconfirmed_writes(*request, coordinator, host_.turn.router());
  }
  if (ending == Ending::kCommitted && !coordinator.error().empty())
    request->result.reply += encode_error(coordinator.error());  // a missed write quorum
  run.ending = Run::Ending::kCommitted;
  run.reply_ends = std::move(request->result.reply_ends);
  if (host_.turn.settings().cluster) task.spanning.edit().positions = coordinator.positions();
  replies_.complete(std::move(request->task), request->result.reply);
}

void TransactionManager::conclude(std::unique_ptr<SpanningRequest> request, const Coordinator& coordinator) {
  using Ending = Coordinator::Ending;
  const Task& task = *request->task;
  const Ending ending = coordinator.ending();
  if (ending == Ending::kCommitted) return reply(std::move(request), coordinator);
  if (request->awaits_turn) return hand_back(std::move(request));
  if (coordinator.was_disturbed() && ++request->disturbances == kMaxDisturbances)
    request->leaves_transaction = task.spanning->conversions == 1;
  if (request->leaves_transaction) {
    request->task->spans = false;
    request->task->state = ScriptEngine::restarting_state();
    timeouts_.note_progress(*request->task, host_.turn.monotonic_now_ms());
    return hand_back(std::move(request));
  }
  // A conflict over locks has no message.
  const bool is_unanswered = coordinator.error().find(' ') != std::string::npos && !coordinator.met_bulk_write();
  if (ending == Ending::kRetry && is_unanswered && timeouts_.lock_time_left_ms(task) < 0)
    return fail(std::move(request), "TRYAGAIN a shard of the transaction did not answer in time");
  // A read writes at most the removal of an expired key.
  if (ending == Ending::kRetry || (ending == Ending::kUncertain && !request->writes && !task.consistency.id))
    return retry(std::move(request));
  // A final error is the request's result. After any other, a client with an ID sends the request again.
  const ErrorClass& kind = classify_error(coordinator.error());
  const bool final = ending == Ending::kFailed && kind.reason == ErrorClass::Reason::kInvalid;
  const bool discarded = final || kind.cause == ErrorClass::Cause::kMemory || coordinator.error() == kNoReplicasError;
  std::string error(discarded && task.as<Transaction>() != nullptr ? kExecAbortPrefix : "");
  error += coordinator.error();
  // The cause may lie with another request of the batch.
  if (ending == Ending::kFailed && coordinator.header().is_batch && !request->was_killed) {
    if (needs_turn(task, coordinator)) return hand_back(std::move(request));
    request->may_batch = false;
    error = kNoLocksError;
  } else if (final && task.consistency.id && request->error_to_remember.empty()) {
    request->error_to_remember = error;
    request->task->deadline.give_grace(host_.turn.monotonic_now_ms());
  } else {
    return fail(std::move(request), error);
  }
  if (timeouts_.lock_time_left_ms(*request->task) < 0) return fail(std::move(request), error);
  queue_.add(std::move(request));
}

void TransactionManager::retry(std::unique_ptr<SpanningRequest> request) {
  constexpr unsigned kMaxDoublings = 5;
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  ++host_.turn.figures()["transaction_retries"];
  if (timeouts_.lock_time_left_ms(*request->task) < 0) return fail(std::move(request), kNoLocksError);
  request->not_before_ms = now_ms + (int64_t{1} << std::min(request->attempts, kMaxDoublings));
  ++request->attempts;
  ++request->conflicts;
  add_contended_keys(*request);
  queue_.add(std::move(request));
}

void TransactionManager::reply(std::unique_ptr<SpanningRequest> request, const Coordinator& coordinator) {
  Task& task = *request->task;
  const std::string missed_quorum = coordinator.error().empty() ? "" : encode_error(coordinator.error());
  std::string_view bytes = missed_quorum.empty() ? request->result.reply : missed_quorum;
  if (Transaction* const transaction = task.as<Transaction>()) {
    take_result(*transaction, request->result);
    if (!missed_quorum.empty()) transaction->instead = missed_quorum;
    bytes = request->result.reply;
  }
  if (host_.turn.settings().cluster) task.spanning.edit().positions = coordinator.positions();
  ++host_.turn.figures()["transaction_commits"];
  if (task.is_ticketed_call()) receipts_.note_reply(task, bytes, coordinator.has_decider());
  const ClientShard key(task);
  replies_.complete(std::move(request->task), bytes);
  queues_.answer_came(key);
}

void TransactionManager::fail(std::unique_ptr<SpanningRequest> request, std::string_view error) {
  if (request->task->is_run()) return replies_.fail(std::move(request->task), error);
  ++host_.turn.figures()["transaction_failures"];
  const ClientShard key(*request->task);
  replies_.fail(std::move(request->task), error);
  queues_.answer_came(key);
}

// Returns the task to the executor, which runs it again or forwards it to the home shard's new leader.
void TransactionManager::hand_back(std::unique_ptr<SpanningRequest> request) {
  const ClientShard key(*request->task);
  const bool is_run = request->task->is_run();
  if (request->task->spanning->decided) request->task->spanning.edit().decided.reset();
  queues_.put_back(std::move(request->task), host_.turn.monotonic_now_ms());
  is_run ? queues_.retry_soon(key) : queues_.answer_came(key);
}

// ---- questions

bool TransactionManager::has_request(absl::FunctionRef<bool(const Task&)> matches) const {
  const auto is_match = [matches](const auto& request) { return matches(*request->task); };
  const auto runs = [&](const auto& each) { return std::ranges::any_of(each.second.attempt->requests(), is_match); };
  return std::ranges::any_of(queue_.waiting(), is_match) || std::ranges::any_of(running_, runs);
}

void TransactionManager::for_each_attempt(absl::FunctionRef<void(const TransactionAttempt&)> visit) const {
  for (const auto& each : running_) visit(*each.second.attempt);
}

}  // namespace capstan
