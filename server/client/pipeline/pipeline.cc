#include "server/client/pipeline/pipeline.h"

#include <algorithm>

#include "server/client/client_host.h"
#include "server/execution/transactions/transaction_manager.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

// A run takes up to three commits, and its locks cost other clients something.
constexpr unsigned kWaitsForRun = 4;

void route_queued(QueuedRequest& request, const Router& router) {
  if (std::exchange(request.table_epoch, router.table().epoch()) == router.table().epoch()) return;
  Task& task = *request.task;
  const Router::Route route = route_of(task, router).value();  // only a confined task can fail
  task.shard = route.shard;
  task.spans = request.step.spans = route.spans;
  request.step.target = route.spans ? EffectOrder::kSeveralShards : route.shard;
  request.may_join = false;
}

bool has_all_leaders(const Task& task, ClientHost& host) {
  bool all = host.run_homes().has_leader(task.shard);
  if (!task.spans) return all;
  task.for_each_command([&](const CommandSpec& spec, Database, Router::Words words) {
    for_each_key(spec, words, [&](size_t i) { all &= host.run_homes().has_leader(host.router().shard_of(words[i])); });
  });
  return all;
}

}  // namespace

// On a single node all levels are the same.
EffectOrder::Rules Pipeline::rules() const {
  const Settings& settings = session_.host.settings();
  const PipelineOrder order = own_order_.value_or(settings.pipeline_order);
  return {order == PipelineOrder::kStrong && !settings.cluster ? PipelineOrder::kConnection : order,
          session_.host.pubsub().wanted_event_classes() != 0};
}

// A run names no client to its participants, which tracking would need.
bool Pipeline::forms_runs() const {
  ClientHost& host = session_.host;
  return host.slot_table().size() > 1 && supports(host.turn().protocol_version(), Capability::kRuns) &&
         (host.flags() & (kSlotsClosed | kPausedWrites)) == 0 && !session_.is_confined() && !session_.has(kTracking) &&
         session_.connection.gateway() == nullptr && host.turn().monotonic_now_ms() >= no_runs_until_ms_;
}

// Otherwise a change of shard costs at most a message between workers, while two-phase commit syncs their journals.
bool Pipeline::waits_cost_commits() const {
  return session_.host.settings().cluster || session_.host.settings().append_fsync == Fsync::kAlways;
}

// ---- new requests

// After a run, even a request that could start is queued. Otherwise the first one of each burst would go alone, and
// hold up the others for a commit.
Pipeline::Verdict Pipeline::admit(const Step& step, absl::FunctionRef<bool()> fits_run) {
  if (step.is_independent) return Verdict::kStart;
  const bool waits = !queue_.empty() || must_wait(step);
  if (!waits && !expects_run_) return Verdict::kStart;
  // Reads behind a single write do better to wait as input, because they then need no tasks.
  const bool may_pay = (waits_cost_commits() && (step.has_effect || expects_run_)) || step.spans ||
                       in_flight_.has_spanning_request() || !queue_.empty();
  // MONITOR shows a script's calls when they run, and the later requests when they are queued.
  const bool is_monitored = step.has_script && (session_.host.flags() & kMonitored) != 0;
  if (may_pay && !is_monitored && forms_runs() && fits_run()) return Verdict::kQueue;
  expects_run_ = false;
  session_.set(kQueueing, !queue_.empty());
  if (!waits) return Verdict::kStart;
  holds_input_ = true;
  session_.set(queue_.empty() ? kStalled : kAwaitsQueue);
  return Verdict::kStall;
}

void Pipeline::enqueue(std::unique_ptr<Task> task, const Step& step) {
  if (session_.names_caller) task->caller = AccessControl::script_caller(session_);
  const bool may_join = PipelineRun::takes(task->consistency);  // it may have been sampled for a trace since admit()
  queue_.push_back({std::move(task), step, session_.host.slot_table().epoch(), may_join, {}});
  session_.set(kQueueing);
}

// ---- replies

void Pipeline::note_error(const Step& step, std::string_view reply, size_t held_bytes) {
  if (repeats_error_ || step.target >= EffectOrder::kSeveralShards ||
      classify_reply(reply).cause != ErrorClass::Cause::kShardDown)
    return;
  if (holds_input_ || !queue_.empty()) outages_.add(step, reply, held_bytes);
  for (QueuedRequest& request : queue_) {
    if (request.refusal.empty() && ShardOutages::shares_outage(step, request.step)) request.refusal = reply;
  }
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
    if (&request == &queue_.front()) session_.host.clients().resume_later(session_.connection);
  }
}

void Pipeline::resume_if_ready() {
  if (requests_in_flight() == requests_in_runs_) session_.host.clients().resume_later(session_.connection);
}

void Pipeline::note_decision(uint64_t place) {
  if (undecided_run_ != place) return;
  undecided_run_.reset();
  if (!queue_.empty()) resume_if_ready();
}

// ---- starting

void Pipeline::start_requests() {
  if (is_mutant(TransactionMutant::kRunsOverlap)) undecided_run_.reset();
  for (size_t planned_alone = 0; !queue_.empty();) {
    if (undecided_run_ || session_.connection.dead()) return;
    if (requests_in_flight() == 0) in_flight_.clear();
    route_queued(queue_.front(), session_.host.router());
    if (queue_.front().refusal.empty() && is_postponed(queue_.front())) return session_.set(kPostponed);
    if (planned_alone == 0 && requests_in_flight() == requests_in_runs_) {
      const Plan plan = plan_run();
      if (plan.pays && start_run(plan.requests)) continue;
      planned_alone = plan.requests;
    }
    if (must_wait(queue_.front().step)) return;
    planned_alone -= planned_alone > 0 ? 1 : 0;
    start_alone();
  }
  session_.set(kQueueing, expects_run_);
  if (!session_.has(kAwaitsQueue)) return;
  session_.set(kAwaitsQueue, false);
  session_.host.clients().resume_later(session_.connection);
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
  if (is_paused || (host.flags() & kSlotsClosed) == 0) return is_paused;
  const SlotGate& gate = host.executor().gate();
  if (!gate.holds(SlotUse::of(task, gate.layout().transfer->slots), task.shard, task.consistency)) return false;
  if (host.turn().monotonic_now_ms() - gate.closed_since_ms() <= task.consistency.timeout_ms) return true;
  request.refusal = encode_error(kSlotsMovingError);
  return false;
}

void Pipeline::start_alone() {
  QueuedRequest request = std::move(queue_.front());
  queue_.pop_front();
  expects_run_ = false;
  CHECK(requests_in_runs_ == 0, "runs rule 3: a single request waits for the replies of earlier runs");
  CHECK(!in_flight_.has_strong_write_besides(request.step.target) || rules().order == PipelineOrder::kShard ||
            is_mutant(TransactionMutant::kReadsPassWrites),
        "runs rule 4: a STRONG request waits for earlier STRONG writes to other shards");
  if (!request.refusal.empty()) return repeat_error([&] { request.fail(session_.host, request.refusal); });
  if (!request.step.has_script) request.task->caller.reset();
  request.task->client_departed = session_.connection.has_ended();
  in_flight_.add(request.step, rules().notifies);
  session_.host.submit_to_owner(std::move(request.task));
}

// ---- runs

Pipeline::Plan Pipeline::plan_run() const {
  if (!forms_runs()) return {};
  const EffectOrder::Rules order_rules = rules();
  EffectOrder one_by_one;
  Plan plan;
  size_t commands = 0;
  size_t weight = 0;
  unsigned waits = 0;
  for (const QueuedRequest& request : queue_) {
    const Task& task = *request.task;
    if (!request.may_join || !request.refusal.empty() || !PipelineRun::are_alike(*queue_.front().task, task)) break;
    commands += std::max<size_t>(task.commands().size(), 1);
    weight += batch_weight(task, session_.host.router());
    if (commands > PipelineRun::kMaxCommands || weight > PipelineRun::kMaxBytes ||
        !has_all_leaders(task, session_.host))
      break;
    if (one_by_one.must_wait(request.step, order_rules)) {
      waits += waits_cost_commits() || request.step.spans ? 1 : 0;
      one_by_one.clear();
    }
    one_by_one.add(request.step, order_rules.notifies);
    ++plan.requests;
  }
  plan.pays = waits >= kWaitsForRun;
  return plan;
}

bool Pipeline::start_run(size_t requests) {
  ClientHost& host = session_.host;
  const std::optional<ShardId> home = host.run_homes().choose();
  if (!home) return false;
  CHECK(requests > kWaitsForRun, "runs rule 1: a run saves four waits or more");
  CHECK(!undecided_run_ && requests_in_flight() == requests_in_runs_, "runs rule 3: a run overlaps only decided runs");
  PipelineRun run;
  run.requests.reserve(requests);
  for (; run.requests.size() < requests; queue_.pop_front()) run.requests.push_back(std::move(queue_.front()));
  std::unique_ptr<Task> task = run.pack(*home);
  task->on_done = [run = std::move(run), started_ms = host.turn().monotonic_now_ms()](
                      ClientHost& origin, Task& done, std::string_view replies) mutable {
    if (Connection* const connection = origin.clients().find(done.reply_to.client))
      connection->pipeline.end_run(run, done, replies, started_ms);
  };
  undecided_run_ = task->reply_to.place;
  requests_in_runs_ += requests;
  expects_run_ = true;
  in_flight_.add({.target = EffectOrder::kSeveralShards, .spans = true}, false);
  host.submit_to_owner(std::move(task));
  return true;
}

// If runs keep returning, the pause grows to 31 times the time that the last one has cost.
void Pipeline::end_run(PipelineRun& packed, Task& task, std::string_view replies, int64_t started_ms) {
  constexpr unsigned kMaxDoublings = 5;
  constexpr int64_t kLongestPauseMs = 5000;
  ClientHost& host = session_.host;
  TransactionManager::Statistics& statistics = host.executor().transactions().statistics();
  std::vector<QueuedRequest>& requests = packed.requests;
  Run& run = *task.as<Run>();
  const bool has_returned = run.ending == Run::Ending::kReturned;
  const bool was_undecided = undecided_run_ == task.reply_to.place;
  CHECK(!has_returned || was_undecided || is_mutant(TransactionMutant::kRunsOverlap),
        "runs rule 3: a decided run does not return");
  if (was_undecided) undecided_run_.reset();
  requests_in_runs_ -= requests.size();
  host.run_homes().note_run(run.conflicts);
  packed.swap_arguments(run);
  if (!has_returned) {
    recent_returns_ -= recent_returns_ > 0 ? 1 : 0;
    ++statistics.runs;
    statistics.run_requests += requests.size();
    (run.ending == Run::Ending::kUncertain ? statistics.failures : statistics.commits) +=
        std::ranges::count_if(requests, [](const QueuedRequest& request) { return request.step.spans; });
    return packed.answer(host, run, replies);
  }
  ++statistics.returned_runs;
  recent_returns_ = std::min(recent_returns_ + 1, kMaxDoublings);
  const int64_t now_ms = host.turn().monotonic_now_ms();
  no_runs_until_ms_ = now_ms + std::min((now_ms - started_ms + 1) * ((1 << recent_returns_) - 1), kLongestPauseMs);
  for (QueuedRequest& request : requests) {
    request.may_join = false;
    request.refusal = refusal_;
  }
  queue_.insert(queue_.begin(), std::make_move_iterator(requests.begin()), std::make_move_iterator(requests.end()));
  session_.set(kQueueing);
  host.clients().resume_later(session_.connection);
}

}  // namespace capstan
