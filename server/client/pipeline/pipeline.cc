#include "server/client/pipeline/pipeline.h"

#include <algorithm>

#include "server/client/client_host.h"
#include "server/client/pipeline/run_plan.h"
#include "server/execution/transactions/transaction_manager.h"
#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {
namespace {

// A request that is split among the shards is routed when it starts.
void route_queued(QueuedRequest& request, ClientHost& host) {
  const SlotTable::Epoch epoch = host.slot_table().epoch();
  if (std::exchange(request.table_epoch, epoch) == epoch || !request.step.uses_shards()) return;
  Task& task = *request.task;
  request.step.target = EffectOrder::kSeveralShards;
  request.step.scans = task.spec->join == Join::kCursor;
  request.may_join = false;
  if (may_have_parts(task) && (task.level() != Level::kStrong || task.spec->scope == Scope::kEveryShard)) return;
  const Result<Router::Route> route = route_of(task, host.router());
  if (!route) {
    request.refusal = encode_error(route.error().message);
    return;
  }
  task.shard = route->shard;
  task.spans = request.step.spans = route->spans;
  route->spans ? make_spanning(task, host) : void(request.step.target = route->shard);
  // As a STRONG request it may be out of place among the queued ones, so it follows all earlier requests.
  if (route->spans) request.step.follows_until = EffectOrder::Step::kUnnamed;
}

}  // namespace

// On a single node all levels are the same.
EffectOrder::Rules Pipeline::rules() const {
  const Settings& settings = session_.host.settings();
  const PipelineOrder order = own_order_.value_or(settings.pipeline_order);
  return {settings.cluster || order == PipelineOrder::kShard ? order : PipelineOrder::kConnection,
          session_.host.pubsub().wanted_event_classes() != 0, static_cast<bool>(settings.cluster)};
}

// On one shard, only publications make requests wait for a commit.
bool Pipeline::forms_runs() const {
  ClientHost& host = session_.host;
  const bool needs_open_runs = host.slot_table().size() == 1 || session_.has(kTracking);
  return supports(host.turn().protocol_version(), needs_open_runs ? Capability::kOpenRuns : Capability::kRuns) &&
         (host.flags() & (kSlotsClosed | kPausedWrites)) == 0 &&
         run_policy_.max_requests(host.turn().monotonic_now_ms()) > 0;
}

// Otherwise a change of shard costs at most a message between workers, while two-phase commit syncs their journals.
bool Pipeline::waits_cost_commits() const {
  return session_.host.settings().cluster || session_.host.settings().append_fsync == Fsync::kAlways;
}

// ---- new requests

void Pipeline::describe_keys(Step& step, const CommandSpec& spec, std::span<const std::string_view> words,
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
  step.follows_until = options != nullptr && options->session ? Step::kUnnamed : keys_->follows_until();
}

Pipeline::Verdict Pipeline::admit(const Step& step, absl::FunctionRef<Queueing()> queueing) {
  const Verdict verdict = admit_in_order(step, queueing);
  if (verdict != Verdict::kStart || !awaits_error(step, session_.connection.next_place())) return verdict;
  session_.set(kAwaitsQueue);
  return Verdict::kStall;
}

// After a run, even a request that could start is queued. Otherwise the first one of each burst would go alone, and
// hold up the others for a commit.
Pipeline::Verdict Pipeline::admit_in_order(const Step& step, absl::FunctionRef<Queueing()> queueing) {
  if (expects_run_ > 0 && --expects_run_ == 0) session_.set(kQueueing, !queue_.empty());
  if (step.is_independent) return Verdict::kStart;
  const bool waits = must_wait(step);
  if (!waits && queue_.empty() && expects_run_ == 0) return Verdict::kStart;
  const Queueing possible = queueing();
  if (!waits && possible != Queueing::kNo) {
    const bool joins_run = expects_run_ > 0 && possible == Queueing::kInRun && is_for_runs(step, rules());
    return joins_run && forms_runs() ? Verdict::kQueue : Verdict::kStart;
  }
  // Short waits are cheaper in the input, where requests need no tasks.
  const bool pays = waits_cost_commits() || step.spans || earlier_.has_transaction() || !queue_.empty();
  if (possible != Queueing::kNo && pays) return Verdict::kQueue;
  if (!waits && queue_.empty()) return Verdict::kStart;
  holds_input_ = true;
  session_.set(queue_.empty() ? kStalled : kAwaitsQueue);
  return Verdict::kStall;
}

void Pipeline::enqueue(std::unique_ptr<Task> task, const Step& step) {
  if (session_.names_caller) task->caller = AccessControl::script_caller(session_);
  ClientHost& host = session_.host;
  const bool may_join = PipelineRun::takes(*task, host);
  const EffectOrder::Rules order_rules = rules();
  queued_beside_runs_ += is_for_runs(step, order_rules) ? 0 : 1;
  earlier_.add_queued(step, task->reply_to.place, order_rules.notifies);
  queue_.push_back(
      {.task = std::move(task), .step = step, .table_epoch = host.slot_table().epoch(), .may_join = may_join});
  session_.set(kQueueing);
}

// ---- replies

// A queued request counts as started too, until the next visit.
void Pipeline::expect_reply(const Step& step, uint64_t place) {
  earlier_.add_started(step, place, session_.host.pubsub().wanted_event_classes() != 0);
  if (std::exchange(has_described_keys_, false) && step.uses_shards()) keys_->record(step);
  if (waits_.add(step)) count_waits();
}

void Pipeline::count_waits() {
  const Settings& settings = session_.host.settings();
  if (!settings.cluster || !waits_.may_wait(!queue_.empty())) return;
  const int64_t lost_ns = waits_.lap_ns(monotonic_ns(), orders_by_key(settings), !queue_.empty());
  session_.host.stats().counters().order_wait_ns.add(static_cast<uint64_t>(lost_ns));
}

void Pipeline::note_error(const Step& step, uint64_t place, std::string_view reply, size_t held_bytes) {
  const ErrorClass::Cause cause = classify_reply(reply).cause;
  if (step.is_strong() && step.has_effect && cause != ErrorClass::Cause::kRequest &&
      !is_mutant(TransactionMutant::kWritesPassErrors))
    unsent_errors_.insert(place);
  if (repeats_error_ || step.target >= EffectOrder::kSeveralShards || cause != ErrorClass::Cause::kShardDown) return;
  if (holds_input_ || !queue_.empty()) outages_.add(step, reply, held_bytes);
  for (QueuedRequest& request : queue_) {
    if (request.refusal.empty() && ShardOutages::shares_outage(step, request.step)) request.refusal = reply;
  }
}

// A write starts only when the errors of earlier STRONG writes have left. Otherwise a crash of this node could leave
// the client with a later write in effect, and no word of the earlier one's failure. A write that may need a shard
// without a leader does not wait for held errors: if it fails too, they need not become UNCERTAIN (RetryableErrors).
bool Pipeline::awaits_error(const Step& step, uint64_t place) {
  if (unsent_errors_.empty() || *unsent_errors_.begin() > place || !step.has_effect) return false;
  const auto lacks_leader = [&](const SlotTable::Range& range) {
    return (step.target == range.shard || step.target == EffectOrder::kSeveralShards) &&
           !session_.host.run_homes().has_leader(range.shard);
  };
  if (step.is_strong() && session_.connection.holds_errors() &&
      std::ranges::any_of(session_.host.slot_table().ranges(), lacks_leader))
    return false;
  session_.connection.release_errors_for_write();
  return true;
}

bool Pipeline::forget_errors_before(uint64_t place) {
  if (*unsent_errors_.begin() >= place) return false;
  unsent_errors_.erase(unsent_errors_.begin(), unsent_errors_.lower_bound(place));
  session_.set(kAwaitsQueue, false);
  resume_later();
  return true;
}

void Pipeline::repeat_error(absl::FunctionRef<void()> answer) {
  repeats_error_ = true;
  answer();
  repeats_error_ = false;
}

void Pipeline::refuse_queued(std::string_view error) {
  if (refusal_.empty()) refusal_ = error;
  for (QueuedRequest& request : queue_) {
    if (!request.refusal.empty()) continue;
    request.refusal = error;
    resume_later();
  }
}

void Pipeline::resume_later() {
  if (!std::exchange(is_resuming_, true)) session_.host.clients().resume_later(session_.connection);
}

void Pipeline::note_decision(uint64_t place) {
  if (undecided_run_ != place) return;
  undecided_run_.reset();
  if (!queue_.empty()) resume_later();
}

// ---- starting

void Pipeline::start_requests() {
  if (is_mutant(TransactionMutant::kRunsOverlap)) undecided_run_.reset();
  while (!queue_.empty() && !session_.connection.dead() && (!undecided_run_ || queued_beside_runs_ > 0) &&
         visit_requests()) {
  }
  if (!queue_.empty() || session_.connection.dead()) return;
  queued_beside_runs_ = 0;
  session_.set(kQueueing, expects_run_ > 0);
  if (!session_.has(kAwaitsQueue)) return;
  session_.set(kAwaitsQueue, false);
  session_.host.clients().resume_later(session_.connection);
}

// Visits the unanswered requests in their order, and starts the queued ones that follow none of those before them.
// Returns true if it has stopped to start a run.
bool Pipeline::visit_requests() {
  Connection& connection = session_.connection;
  const EffectOrder::Rules order_rules = rules();
  EffectOrder earlier;
  bool may_plan = true;  // no request for runs is ahead, other than in a run
  size_t planned_alone = 0;
  size_t beside_runs = 0;
  auto next = queue_.begin();
  for (uint64_t place = connection.first_place(); place < connection.next_place(); ++place) {
    if (next != queue_.end() && next->place() == place) {
      route_queued(*next, session_.host);
      const bool for_runs = is_for_runs(next->step, order_rules);
      const bool is_refused = !next->refusal.empty();
      if (!is_refused && is_postponed(*next)) {
        session_.set(kPostponed);
        return false;
      }
      bool waits = !is_refused && earlier.must_wait(next->step, order_rules);
      if (!is_refused && !waits && awaits_error(next->step, place)) return false;
      if (for_runs && may_plan && planned_alone == 0 && next->refusal.empty()) {
        const Plan plan = plan_run();
        if (plan.pays && start_run(plan.requests)) return true;
        planned_alone = plan.requests;
        waits |= plan.will_grow;
      }
      if (waits) {
        earlier.add_queued(next++->step, place, order_rules.notifies);
        may_plan &= !for_runs;
        beside_runs += for_runs ? 0 : 1;
        if (earlier.holds_up_everything(order_rules)) return false;
        continue;
      }
      planned_alone -= for_runs && planned_alone > 0 ? 1 : 0;
      QueuedRequest request = std::move(*next);
      next = queue_.erase(next);
      start_alone(std::move(request), earlier);
      if (connection.dead()) return false;
    }
    const Step* const started = connection.unanswered_step(place);
    if (started == nullptr) continue;
    earlier.add_started(*started, place, order_rules.notifies);
    may_plan &= started->in_run || !is_for_runs(*started, order_rules);
  }
  queued_beside_runs_ = beside_runs;
  if (connection.outstanding() > 0) earlier_ = earlier;
  return false;
}

// A shutdown, CLIENT PAUSE and moving slots hold a queued request back, as they do new input.
bool Pipeline::is_postponed(QueuedRequest& request) const {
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
  if (host.turn().monotonic_now_ms() - gate.closed_since_ms() <= task.consistency.timeout_ms) return true;
  request.refusal = encode_error(kSlotsMovingError);
  return false;
}

void Pipeline::start_alone(QueuedRequest request, const EffectOrder& earlier) {
  ClientHost& host = session_.host;
  const EffectOrder::Rules order_rules = rules();
  const Step& step = request.step;
  if (is_for_runs(step, order_rules)) expects_run_ = 0;
  if (!request.refusal.empty()) return repeat_error([&] { request.fail(host, request.refusal); });
  CHECK(!step.is_strong() || !earlier.has_transaction() || is_mutant(TransactionMutant::kPassesQueuedRequests),
        "runs rule 3: a single request waits for the replies of earlier runs");
  CHECK(!step.is_strong() || !earlier.has_strong_write_besides(step.target) ||
            order_rules.order == PipelineOrder::kShard || is_mutant(TransactionMutant::kReadsPassWrites),
        "runs rule 4: a STRONG request waits for earlier STRONG writes to other shards");
  Task& task = *request.task;
  if (!step.has_script) task.caller.reset();
  task.client_departed = session_.connection.has_ended();
  task.consistency.is_ordered_by_key = order_rules.order == PipelineOrder::kKey;
  *session_.connection.unanswered_step(request.place()) = step;
  earlier_.add_started(step, request.place(), order_rules.notifies);
  host.dispatcher().start_queued(session_.connection, std::move(request.task));
}

// ---- runs

Pipeline::Plan Pipeline::plan_run() const {
  if (undecided_run_ || !forms_runs() || !unsent_errors_.empty()) return {};
  const size_t max_requests = run_policy_.max_requests(session_.host.turn().monotonic_now_ms());
  RunPlan plan(session_.host, rules(), waits_cost_commits());
  auto next = queue_.begin();
  for (uint64_t place = session_.connection.first_place(); next != queue_.end() && plan.requests() < max_requests;
       ++place) {
    if (next->place() == place) {
      if (!plan.add_queued(*next++)) break;
    } else if (const Step* const started = session_.connection.unanswered_step(place)) {
      plan.add_started(*started, place);
    }
  }
  return {plan.requests(), plan.pays(), plan.will_grow()};
}

bool Pipeline::start_run(size_t requests) {
  ClientHost& host = session_.host;
  const std::optional<ShardId> home = host.run_homes().choose();
  if (!home) return false;
  CHECK(requests > RunPlan::kLeastWaits, "runs rule 1: a run saves four waits or more");
  CHECK(!undecided_run_, "runs rule 3: a run overlaps only decided runs");
  const EffectOrder::Rules order_rules = rules();
  PipelineRun run;
  run.requests.reserve(requests);
  for (auto next = queue_.begin(); run.requests.size() < requests;) {
    if (!is_for_runs(next->step, order_rules)) {
      ++next;
      continue;
    }
    Step& step = *session_.connection.unanswered_step(next->place());
    step.in_run = true;
    earlier_.add_started(step, next->place(), order_rules.notifies);
    run.requests.push_back(std::move(*next));
    next = queue_.erase(next);
  }
  std::unique_ptr<Task> task = run.pack(host, *home);
  task->on_done = [run = std::move(run), started_ms = host.turn().monotonic_now_ms()](
                      ClientHost& origin, Task& done, std::string_view replies) mutable {
    if (Connection* const connection = origin.clients().find(done.reply_to.client))
      connection->pipeline.end_run(run, done, replies, started_ms);
  };
  undecided_run_ = task->reply_to.place;
  expects_run_ = 2 * RunPolicy::kMaxCommands;
  host.submit_to_owner(std::move(task));
  return true;
}

void Pipeline::end_run(PipelineRun& packed, Task& task, std::string_view replies, int64_t started_ms) {
  ClientHost& host = session_.host;
  TransactionManager::Statistics& statistics = host.executor().transactions().statistics();
  std::vector<QueuedRequest>& requests = packed.requests;
  Run& run = *task.as<Run>();
  const bool has_returned = run.ending == Run::Ending::kReturned;
  const bool was_undecided = undecided_run_ == task.reply_to.place;
  CHECK(!has_returned || was_undecided || is_mutant(TransactionMutant::kRunsOverlap),
        "runs rule 3: a decided run does not return");
  if (was_undecided) undecided_run_.reset();
  host.run_homes().note_run(run.conflicts, has_returned);
  packed.swap_arguments(run);
  if (!has_returned) {
    run_policy_.note_success();
    ++statistics.runs;
    statistics.run_requests += requests.size();
    (run.ending == Run::Ending::kUncertain ? statistics.failures : statistics.commits) +=
        std::ranges::count_if(requests, [](const QueuedRequest& request) { return request.step.spans; });
    return packed.answer(host, run, replies);
  }
  ++statistics.returned_runs;
  if (session_.connection.dead()) return;
  const int64_t now_ms = host.turn().monotonic_now_ms();
  const bool may_join = run_policy_.note_return(requests.size(), now_ms - started_ms, now_ms);
  Queue returned;
  for (QueuedRequest& request : requests) {
    request.may_join = may_join;
    request.refusal = refusal_;
    session_.connection.unanswered_step(request.place())->in_run = false;
    earlier_.add_queued(request.step, request.place(), rules().notifies);
    returned.push_back(std::move(request));
  }
  queue_.merge(returned, [](const QueuedRequest& a, const QueuedRequest& b) { return a.place() < b.place(); });
  session_.set(kQueueing);
  resume_later();
}

}  // namespace capstan
