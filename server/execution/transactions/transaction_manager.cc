#include "server/execution/transactions/transaction_manager.h"

#include <algorithm>

#include "server/execution/forwarding.h"
#include "server/execution/transaction_runner.h"
#include "server/scripting/script_engine.h"
#include "server/shard/commands/shard_checks.h"
#include "server/shard/transactions/participant.h"
#include "server/table/reply_limit.h"

namespace capstan {
namespace {

// Each attempt has a stack, and each script an interpreter.
constexpr size_t kMaxRunning = 512;
constexpr size_t kMaxRunningScripts = 32;
// Replies of the worker's own shards come at once, and lead to further requests.
constexpr size_t kMaxRepliesPerTurn = 1024;
constexpr int64_t kCheckIntervalMs = 50;
constexpr unsigned kAttemptsInBatches = 3;

constexpr std::string_view kNoLocksError = "TRYAGAIN the transaction could not lock its keys in time";

// Such an error is the request's result. After any other, a client with an ID sends the request again.
bool is_final_error(std::string_view error) {
  return classify_error(error).cause == ErrorClass::Cause::kMemory || error.starts_with("ERR ");
}

}  // namespace

TransactionManager::TransactionManager(const ExecutorHost& host, const ShardSet& shards, ClientQueues& queues,
                                       TaskReplies& replies, SlotGate& gate, uint64_t seed)
    : host_(host),
      shards_(shards),
      queues_(queues),
      replies_(replies),
      gate_(gate),
      process_(mix64(seed, host.turn.worker())),
      callback_for_([this](const TransactionId& id, ShardId shard) -> BranchClient::OnReply {
        return [this, id, shard](std::string_view reply) { on_reply(id, shard, reply); };
      }) {}

void TransactionManager::submit(std::unique_ptr<Task> task) {
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  queues_.expect_answer(ClientShard(*task));
  if (task->parked_since_ms == 0) task->parked_since_ms = now_ms;
  task->argument_bytes = forwarded_bytes(*task);
  task->freshness.read_ticket = {};
  auto request = std::make_unique<SpanningRequest>();
  request->age = {host_.turn.now_ms() * 1000, ++arrivals_ << 16 | process_ % (1 << 16)};
  request->arrived_ms = now_ms;
  request->deadline_ms = task->parked_since_ms + task->patience_ms();
  request->table_epoch = host_.turn.router().table().epoch();
  request->task = std::move(task);
  describe_for_scheduling(*request, host_.turn.router());
  queue_.add(std::move(request));
}

void TransactionManager::run() {
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  if (now_ms >= next_check_ms_) check_periodically(now_ms);
  if (next_run_ms() > now_ms) return;
  for (const uint64_t number : std::exchange(yielded_, {})) {
    running_.at(number).attempt->advance();
    follow(number);
  }
  for (size_t replies = 0; replies < kMaxRepliesPerTurn; ++replies) {
    if (!client_.has_replies() && queue_.next_start_ms() <= now_ms) {
      const TransactionQueue::Capacity capacity{kMaxRunning - running_.size(), kMaxRunningScripts - running_scripts_};
      for (TransactionQueue::Batch& batch : queue_.take_startable(now_ms, capacity)) start(std::move(batch));
    }
    if (!client_.has_replies()) break;
    client_.deliver_next();
  }
}

void TransactionManager::check_periodically(int64_t now_ms) {
  next_check_ms_ = now_ms + kCheckIntervalMs;
  recovery_.check(now_ms);
  for (auto& request : queue_.take_if([now_ms](const SpanningRequest& each) { return now_ms > each.deadline_ms; }))
    fail(std::move(request), kNoLocksError);
}

void TransactionManager::stop() {
  client_.clear();
  yielded_.clear();
  running_.clear();
  queue_.take_if([](const SpanningRequest&) { return true; });
}

// ---- attempts

TransactionHeader TransactionManager::header_for(const TransactionQueue::Batch& batch) const {
  const Task& task = *batch.requests[0]->task;
  TransactionHeader header{.id = {task.shard, process_, batch.number}, .age = batch.requests[0]->age};
  header.table_epoch = host_.turn.router().table().epoch();
  header.is_batch = batch.requests.size() > 1;
  if (header.is_batch) return header;
  // Scripts and the plans of writes act on the shards' replies, so a gateway's lower limit must not cut those.
  if ((task.flags() & (kWrite | kScripting)) == 0) {
    header.max_reply_bytes = task.max_reply_bytes;
  } else if (const uint64_t configured = host_.turn.settings().output_limit_normal.hard_bytes; configured != 0) {
    header.max_reply_bytes = std::max<uint64_t>(task.max_reply_bytes, configured);
  }
  header.no_touch = task.no_touch;
  header.client = task.reply_to.client % (uint64_t{1} << ChangeNotices::kClientIdBits);
  if (host_.turn.settings().cluster)
    header.client_node = task.remote ? host_.nodes().all[task.remote->node].name : host_.nodes().me;
  return header;
}

// False if slots are moving or have moved since a request was admitted.
bool TransactionManager::is_still_routed(const TransactionQueue::Batch& batch) {
  return std::ranges::all_of(batch.requests, [this](const auto& request) {
    return request->table_epoch == host_.turn.router().table().epoch() && !gate_.hands_over(request->task->shard);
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
  Running& running = running_[batch.number];
  running.attempt =
      std::make_unique<TransactionAttempt>(TransactionAttempt::Services{host_, shards_, client_, callback_for_},
                                           std::move(header), std::move(batch.requests));
  running.attempt->advance();
  follow(batch.number);
}

// A call may have opened its branch after the abort had passed it.
void TransactionManager::on_reply(const TransactionId& id, ShardId shard, std::string_view reply) {
  if (const auto running = running_.find(id.number); running != running_.end()) {
    running->second.attempt->on_reply(shard, reply);
    return follow(id.number);
  }
  const std::optional<BranchReply> late = BranchReply::decode(reply);
  if (late && late->status <= BranchReply::Status::kPrepared) {
    client_.send(shard, {.kind = BranchRequest::Kind::kAbort, .header = {.id = id}},
                 strong_within(host_.turn.settings().strong_timeout_ms), nullptr);
  }
}

// The next batch for the same keys may start once the commit requests are on their way.
void TransactionManager::follow(uint64_t number) {
  Running& running = running_.at(number);
  TransactionAttempt& attempt = *running.attempt;
  const Coordinator& coordinator = attempt.coordinator();
  if (attempt.has_yielded() && coordinator.phase() == Coordinator::Phase::kExecuting) yielded_.push_back(number);
  if (coordinator.phase() >= Coordinator::Phase::kCommitting && std::exchange(running.uses_keys, false))
    queue_.release(number, attempt.requests());
  const TransactionId& id = coordinator.header().id;
  if (coordinator.may_forget_decision()) shards_[id.home].participant().table().forget(id);
  if (coordinator.phase() != Coordinator::Phase::kDone) return;
  running_scripts_ -= attempt.requests()[0]->has_scripts ? 1 : 0;
  for (auto& request : attempt.requests()) conclude(std::move(request), coordinator);
  running_.erase(number);
  queue_.look_again();
}

// ---- endings

void TransactionManager::conclude(std::unique_ptr<SpanningRequest> request, const Coordinator& coordinator) {
  using Ending = Coordinator::Ending;
  const Task& task = *request->task;
  const Ending ending = coordinator.ending();
  if (ending == Ending::kCommitted) return reply(std::move(request), coordinator);
  if (request->leaves_transaction) {
    request->task->spans = false;
    request->task->state = ScriptEngine::restarting_state();
    request->task->parked_since_ms = host_.turn.monotonic_now_ms();
    return hand_back(std::move(request));
  }
  // A read writes at most the removal of an expired key.
  if (ending == Ending::kRetry || (ending == Ending::kUncertain && !request->writes && !task.consistency.id))
    return retry(std::move(request));
  const bool final = ending == Ending::kFailed && is_final_error(coordinator.error());
  const bool discarded = final || coordinator.error() == kNoReplicasError;
  std::string error(discarded && task.as<Transaction>() != nullptr ? kExecAbortPrefix : "");
  error += coordinator.error();
  // The cause may lie with another request of the batch.
  if (ending == Ending::kFailed && coordinator.header().is_batch) {
    request->may_batch = false;
  } else if (final && task.consistency.id && request->error_to_remember.empty()) {
    request->error_to_remember = error;
    request->deadline_ms = host_.turn.monotonic_now_ms() + task.consistency.timeout_ms / 2;
  } else {
    return fail(std::move(request), error);
  }
  if (host_.turn.monotonic_now_ms() > request->deadline_ms) return fail(std::move(request), error);
  queue_.add(std::move(request));
}

void TransactionManager::retry(std::unique_ptr<SpanningRequest> request) {
  constexpr unsigned kMaxDoublings = 5;
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  ++statistics_.retries;
  if (now_ms > request->deadline_ms) return fail(std::move(request), kNoLocksError);
  request->not_before_ms = now_ms + (int64_t{1} << std::min(request->attempts, kMaxDoublings));
  request->may_batch &= ++request->attempts < kAttemptsInBatches;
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
  ++statistics_.commits;
  const ClientShard key(task);
  replies_.complete(std::move(request->task), bytes);
  queues_.answer_came(key);
}

void TransactionManager::fail(std::unique_ptr<SpanningRequest> request, std::string_view error) {
  ++statistics_.failures;
  const ClientShard key(*request->task);
  replies_.fail(std::move(request->task), error);
  queues_.answer_came(key);
}

// Returns the task to the executor, which runs it again or forwards it to the home shard's new leader.
void TransactionManager::hand_back(std::unique_ptr<SpanningRequest> request) {
  const ClientShard key(*request->task);
  queues_.put_back(std::move(request->task), host_.turn.monotonic_now_ms());
  queues_.answer_came(key);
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
