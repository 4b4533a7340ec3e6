#include "server/client/pipeline/pipeline_driver.h"

#include "server/client/access_control.h"
#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/client/write_pause.h"
#include "server/execution/executor.h"
#include "server/execution/transactions/transaction_manager.h"

namespace capstan {

int64_t PipelineDriver::now_ms() const { return session_.host.turn().monotonic_now_ms(); }

OrderRules PipelineDriver::rules() const {
  const Settings& settings = session_.host.settings();
  const PipelineOrder order = own_order_.value_or(settings.pipeline_order);
  return {.order = settings.cluster || order == PipelineOrder::kShard ? order : PipelineOrder::kConnection,
          .notifies = session_.host.pubsub().wanted_event_classes() != 0,
          .has_levels = static_cast<bool>(settings.cluster),
          .waits_cost_commits = settings.cluster || settings.append_fsync == Fsync::kAlways};
}

// ---- new requests

void PipelineDriver::describe_keys(RequestStep& step, const CommandSpec& spec, std::span<const std::string_view> words,
                                   const Consistency* options) {
  if (step.is_publication()) step.follows_until = 0;
  if (!step.uses_shards()) return;
  if (!keys_) keys_ = std::make_unique<KeyOrder>();
  has_described_keys_ = true;
  keys_->begin(step, session_.connection.next_place(), session_.connection.first_place());
  const bool is_plain_exec = spec.is(kRunsTransaction) && !session_.queue.empty() && session_.watched.empty();
  if (is_plain_exec) {
    for (const TransactionCommand& each : session_.queue) keys_->add_command(*each.spec, each.arguments.words());
  } else {
    keys_->add_command(spec, words);
  }
  step.follows_until = options != nullptr && options->session ? RequestStep::kUnnamed : keys_->follows_until();
}

Pipeline::Verdict PipelineDriver::admit(const RequestStep& step, absl::FunctionRef<Queueing()> queueing) {
  const Pipeline::Verdict verdict = state_.admit(step, queueing);
  if (verdict == Pipeline::Verdict::kAwaitReplies) session_.set(kStalled);
  if (verdict == Pipeline::Verdict::kAwaitQueue) session_.set(kAwaitsQueue);
  return verdict;
}

// An EXEC is queued before its place is opened.
void PipelineDriver::enqueue(std::unique_ptr<Task> task, const RequestStep& step) {
  if (session_.names_caller) task->caller = AccessControl::script_caller(session_);
  if (task->consistency.read_use == ReadUse::kOptional)
    task->freshness.before_write.queued_ms = boot_ns() / consensus::kMillisecond;
  state_.add(step, task->reply_to.place);
  Request& request = state_.enqueue(task->reply_to.place);
  request.may_join = PipelineRun::takes(*task, session_.host);
  request.table_epoch = session_.host.slot_table().epoch();
  request.task = std::move(task);
}

void PipelineDriver::expect_reply(const RequestStep& step, uint64_t place) {
  state_.add(step, place);
  if (std::exchange(has_described_keys_, false) && step.uses_shards()) keys_->record(step);
  if (waits_.add(step)) count_waits();
}

void PipelineDriver::count_waits() {
  const Settings& settings = session_.host.settings();
  if (!settings.cluster || !waits_.may_wait(state_.has_queue())) return;
  const int64_t lost_ns = waits_.lap_ns(monotonic_ns(), orders_by_key(settings), state_.has_queue());
  session_.host.figures()["pipeline_order_wait_seconds"] += static_cast<uint64_t>(lost_ns);
}

// ---- events

void PipelineDriver::note_reply(uint64_t place, std::string_view reply) {
  if (waits_.remove(state_.step(place))) count_waits();
  run_pace_.note_reply(state_.step(place).has_effect ? reply.size() : 0);
  state_.note_reply(place, classify_reply(reply).cause != ErrorClass::Cause::kRequest);
  if (state_.has_queue()) resume_later();
}

bool PipelineDriver::note_sending(uint64_t place) {
  if (!state_.note_sending(place)) return false;
  session_.set(kAwaitsQueue, false);
  resume_later();
  return true;
}

void PipelineDriver::note_decision(uint64_t place) {
  state_.note_decision(place);
  if (state_.has_queue()) resume_later();
}

void PipelineDriver::refuse_queued(std::string_view error) {
  if (std::exchange(refuses_all_, true)) return;
  refusal_ = error;
  resume_later();
}

void PipelineDriver::resume_later() {
  if (!std::exchange(is_resuming_, true)) session_.host.clients().resume_later(session_.connection);
}

// ---- single requests

void PipelineDriver::start_requests() {
  run_pace_.measure(session_.host.settings().strong_timeout_ms / 3, now_ms());
  state_.advance();
  if (state_.has_queue() || !session_.has(kAwaitsQueue)) return;
  session_.set(kAwaitsQueue, false);
  resume_later();
}

Pipeline::Host::Readiness PipelineDriver::prepare(Request& request) {
  if (session_.connection.dead() || session_.has(kAwaitsHangup)) return Readiness::kPostponed;
  if (refuses_all_) return Readiness::kRefused;
  const SlotTable::Epoch epoch = session_.host.slot_table().epoch();
  if (std::exchange(request.table_epoch, epoch) != epoch && request.step.uses_shards()) route_again(request);
  if (refusal_.empty() && session_.host.flags() != 0 && is_postponed(request)) {
    session_.set(kPostponed);
    return Readiness::kPostponed;
  }
  return refusal_.empty() ? Readiness::kReady : Readiness::kRefused;
}

// A request that is split among the shards is routed when it starts.
void PipelineDriver::route_again(Request& request) {
  Task& task = *request.task;
  request.step.target = RequestStep::kSeveralShards;
  request.step.scans = task.spec->join == Join::kCursor;
  request.may_join = false;
  if (may_have_parts(task) && (task.level() != Level::kStrong || task.spec->scope == Scope::kEveryShard)) return;
  const Result<Router::Route> route = route_of(task, session_.host.router());
  if (!route) {
    refusal_ = encode_error(route.error().message);
    return;
  }
  task.shard = route->shard;
  task.spans = request.step.spans = route->spans;
  route->spans ? make_spanning(task, session_.host.turn()) : void(request.step.target = route->shard);
  // As a STRONG request it may be out of place among the queued ones, so it follows all earlier requests.
  if (route->spans) request.step.follows_until = RequestStep::kUnnamed;
}

// A shutdown, CLIENT PAUSE and moving slots hold a queued request back, as they do new input.
bool PipelineDriver::is_postponed(const Request& request) {
  ClientHost& host = session_.host;
  const Task& task = *request.task;
  bool is_paused = (host.flags() & (kShuttingDown | kPausedAll)) != 0;
  if ((host.flags() & kPausedWrites) != 0) {
    task.for_each_command([&](const CommandSpec& spec, Database, Router::Words words) {
      is_paused |= host.write_pause().holds(spec, words);
    });
  }
  if (is_paused || (host.flags() & kSlotsClosed) == 0 || !request.step.uses_shards()) return is_paused;
  const SlotGate& gate = host.executor().gate();
  if (!gate.holds(SlotUse::of(task, gate.layout().transfer->slots), task.shard, task.consistency)) return false;
  if (now_ms() - gate.closed_since_ms() <= task.consistency.timeout_ms) return true;
  refusal_ = encode_error(kSlotsMovingError);
  return false;
}

// The parts of a split request are judged in their shards.
bool PipelineDriver::is_too_late(const Request& request) const {
  return (request.step.target < RequestStep::kSeveralShards || request.step.spans) &&
         session_.host.executor().timeouts().is_too_late(*request.task);
}

void PipelineDriver::refuse(Request request) {
  if (refusal_.empty()) refusal_ = encode_error(session_.host.executor().timeouts().too_late_error());
  fail_request(session_.host, *request.task, refuses_all_ ? refusal_ : std::exchange(refusal_, {}));
}

void PipelineDriver::start(Request request) {
  Task& task = *request.task;
  if (!request.step.has_script) task.caller.reset();
  task.was_queued = true;
  task.client_departed = session_.connection.has_ended();
  task.consistency.is_ordered_by_key = orders_by_key(session_.host.settings());
  session_.host.dispatcher().start_queued(session_.connection, std::move(request.task));
}

// A write that may need a shard without a leader does not wait for held errors: if it fails too, they need not become
// UNCERTAIN (RetryableErrors).
bool PipelineDriver::send_errors_before(const RequestStep& write) {
  const auto lacks_leader = [&](const SlotTable::Range& range) {
    return (write.target == range.shard || write.target == RequestStep::kSeveralShards) &&
           !session_.host.has_leader(range.shard);
  };
  if (write.is_strong() && session_.connection.holds_errors() &&
      std::ranges::any_of(session_.host.slot_table().ranges(), lacks_leader))
    return false;
  session_.connection.release_errors_for_write();
  return true;
}

// ---- runs

bool PipelineDriver::forms_runs() const { return (session_.host.flags() & (kSlotsClosed | kPausedWrites)) == 0; }

size_t PipelineDriver::count_fitting(std::span<Request* const> requests, size_t max_commands) const {
  const size_t bytes = std::min(ReplyWindow::kBurstBytes + run_pace_.bytes_per_period(), kMaxBatchReplyBytes);
  if (session_.host.settings().cluster)
    requests = requests.first(std::min(requests.size(), run_pace_.requests_in(bytes)));
  return PipelineRun::count_fitting(session_.host, requests, max_commands);
}

void PipelineDriver::start_run(std::vector<Request> requests) {
  PipelineRun run{std::move(requests)};
  std::unique_ptr<Task> task = run.pack(session_.host);
  task->consistency.is_ordered_by_key = orders_by_key(session_.host.settings());
  task->on_done = [run = std::move(run), started_ms = now_ms()](ClientHost& origin, Task& done,
                                                                std::string_view replies) mutable {
    if (Connection* const connection = origin.clients().find(done.reply_to.client))
      connection->pipeline.end_run(run, done, replies, started_ms);
  };
  session_.host.submit_to_owner(std::move(task));
}

void PipelineDriver::end_run(PipelineRun& packed, Task& task, std::string_view replies, int64_t started_ms) {
  ClientHost& host = session_.host;
  Figures& figures = host.figures();  // a run counts at its connection's worker, wherever it commits
  Run& run = *task.as<Run>();
  const int64_t took_ms = now_ms() - started_ms;
  host.run_homes().note_run(run.conflicts, run.ending == Run::Ending::kReturned, now_ms());
  packed.swap_arguments(run);
  if (run.ending == Run::Ending::kReturned) {
    ++figures["pipeline_returned_runs"];
    state_.note_return(std::move(packed.requests),
                       now_ms() - task.deadline.since_ms >= task.deadline.timeout_ms * 4 / 5);
    return resume_later();
  }
  state_.note_run_end(task.reply_to.place, took_ms);
  resume_later();  // max_requests() may have grown
  ++figures["pipeline_runs"];
  figures["pipeline_run_requests"] += packed.requests.size();
  (run.ending == Run::Ending::kUncertain ? figures["transaction_failures"] : figures["transaction_commits"]) +=
      std::ranges::count_if(packed.requests, [](const Request& request) { return request.step.spans; });
  packed.answer(host, run, replies);
}

}  // namespace capstan
