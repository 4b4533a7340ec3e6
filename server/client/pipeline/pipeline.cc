#include "server/client/pipeline/pipeline.h"

#include "base/check.h"
#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {
namespace {

// The requests that runs are made of. A run takes them in their order, and leaves out none.
bool is_for_runs(const RequestStep& step, OrderRules rules) {
  return step.uses_shards() ? step.is_strong() || !rules.has_levels : rules.order != PipelineOrder::kKey;
}

bool is_transaction(const RequestStep& step) {
  return step.stage == RequestStep::Stage::kInRun || step.spans || (step.scans && step.is_strong());
}

// Checks the rules of runs for a STRONG request that starts alone, independently of must_wait_for().
void check_strong_start(const EarlierSteps& earlier, const RequestStep& step, OrderRules rules) {
  const auto writes_other_shard = [&step](const RequestStep& each) {
    return each.is_strong() && each.has_effect &&
           (each.target != step.target || each.target == RequestStep::kSeveralShards);
  };
  CHECK(!earlier.any(is_transaction), "runs rule 3: a single request waits for the replies of earlier runs");
  CHECK(!earlier.any(writes_other_shard) || rules.order == PipelineOrder::kShard ||
            is_mutant(TransactionMutant::kReadsPassWrites),
        "runs rule 4: a STRONG request waits for earlier STRONG writes to other shards");
}

// A run travels through its coordinator, so no shard keeps its order with earlier single requests.
bool holds_up_run(const RequestStep& earlier, const RequestStep& next, OrderRules rules) {
  return rules.order != PipelineOrder::kKey || earlier.is_strong() || must_wait_for(earlier, next, rules);
}

// Counts the commits that the requests would wait for if they went one by one. Reads pass a publication.
bool run_pays(std::span<Pipeline::Request* const> requests, OrderRules rules) {
  EarlierSteps in_flight;
  bool has_write = false;
  unsigned waits = 0;
  for (const Pipeline::Request* const request : requests) {
    RequestStep step = request->step;
    if (step.is_publication() && !has_write) continue;
    if (in_flight.hold_up(step, rules)) {
      const bool saves_commit = step.spans || (rules.waits_cost_commits && (has_write || step.has_effect));
      if (saves_commit && ++waits == RunSize::kLeastWaits) return true;
      in_flight.clear();
      has_write = false;
    }
    step.stage = RequestStep::Stage::kStarted;
    in_flight.add(step);
    has_write |= step.has_effect && step.uses_shards();
  }
  return false;
}

}  // namespace

// ---- new requests

Pipeline::Verdict Pipeline::admit(const RequestStep& step, absl::FunctionRef<Queueing()> queueing) {
  const Verdict verdict = admit_in_order(step, queueing);
  return verdict == Verdict::kStart && awaits_error(step, UINT64_MAX) ? Verdict::kAwaitQueue : verdict;
}

// After a run, even a request that could start is queued. Otherwise the first one of each burst would go alone, and
// hold up the others for a commit.
Pipeline::Verdict Pipeline::admit_in_order(const RequestStep& step, absl::FunctionRef<Queueing()> queueing) {
  expects_run_ -= expects_run_ > 0 ? 1 : 0;
  const bool waits = must_wait(step);
  if (step.is_independent || (!waits && !has_queue() && expects_run_ == 0)) return Verdict::kStart;
  const Queueing possible = queueing();
  if (possible == Queueing::kNo)
    return has_queue() ? Verdict::kAwaitQueue : waits ? Verdict::kAwaitReplies : Verdict::kStart;
  if (!waits) {
    const bool joins_run = expects_run_ > 0 && possible == Queueing::kInRun && is_for_runs(step, host_.rules());
    return joins_run && host_.forms_runs() ? Verdict::kQueue : Verdict::kStart;
  }
  // Short waits are cheaper in the input, where requests need no tasks.
  const bool pays = has_queue() || host_.rules().waits_cost_commits || step.spans || earlier_.any(is_transaction);
  return pays ? Verdict::kQueue : Verdict::kAwaitReplies;
}

// A write starts only when the errors of earlier STRONG writes have left. Otherwise a crash of this node could leave
// the client with a later write in effect, and no word of the earlier one's failure.
bool Pipeline::awaits_error(const RequestStep& step, uint64_t place) {
  return !unsent_errors_.empty() && *unsent_errors_.begin() < place && step.has_effect &&
         host_.send_errors_before(step);
}

void Pipeline::add(const RequestStep& step, uint64_t place) {
  if (requests_.empty()) base_ = oldest_ = place;
  while (end_place() < place) requests_.push_back({{.stage = Stage::kAnswered}});
  if (end_place() > place) return;
  requests_.push_back({step});
  requests_.back().step.place = place;
  earlier_.add(requests_.back().step);
}

Pipeline::Request& Pipeline::enqueue(uint64_t place) {
  Request& request = at(place);
  request.step.stage = Stage::kQueued;
  earlier_.add(request.step);
  ++queued_;
  has_others_queued_ = has_others_queued_ || (!request.step.is_strong() && !is_for_runs(request.step, host_.rules()));
  return request;
}

// ---- events

void Pipeline::note_reply(uint64_t place, bool has_failed) {
  RequestStep& step = at(place).step;
  step.stage = Stage::kAnswered;
  if (has_failed && step.is_strong() && step.has_effect && !is_mutant(TransactionMutant::kWritesPassErrors))
    unsent_errors_.insert(place);
  if (place != oldest_) return;
  while (oldest_ < end_place() && at(oldest_).step.stage == Stage::kAnswered) ++oldest_;
  if (oldest_ == end_place()) {
    earlier_.clear();
  } else if (oldest_ - base_ < std::max<size_t>(requests_.size() / 2, RunSize::kUsualCommands)) {
    return;
  }
  requests_.erase(requests_.begin(), requests_.begin() + static_cast<ptrdiff_t>(oldest_ - base_));
  base_ = oldest_;
}

bool Pipeline::note_sending(uint64_t place) {
  if (unsent_errors_.empty() || *unsent_errors_.begin() >= place) return false;
  unsent_errors_.erase(unsent_errors_.begin(), unsent_errors_.lower_bound(place));
  return true;
}

void Pipeline::note_decision(uint64_t run) {
  if (undecided_run_ <= run) undecided_run_.reset();
}

void Pipeline::note_run_end(uint64_t run, int64_t took_ms) {
  note_decision(run);
  run_size_.note_commit(took_ms);
}

void Pipeline::note_return(std::vector<Request> run, bool has_timed_out) {
  CHECK(undecided_run_ == run[0].step.place || is_mutant(TransactionMutant::kRunsOverlap),
        "runs rule 3: a decided run does not return");
  undecided_run_.reset();
  // After a timeout, single requests find out which shard is silent.
  const bool may_join = run_size_.note_return(run.size()) && !has_timed_out;
  for (Request& returned : run) {
    Request& request = enqueue(returned.step.place);
    request.task = std::move(returned.task);
    request.may_join = may_join;
  }
}

// ---- starting

void Pipeline::advance() {
  if (is_mutant(TransactionMutant::kRunsOverlap)) undecided_run_.reset();
  Visit visit{host_.rules()};
  const auto holds_up_everything = [](const RequestStep& step) {
    return step.stage == Stage::kQueued && step.is_weak() && step.target == RequestStep::kSeveralShards;
  };
  for (uint64_t place = oldest_; place < end_place(); place = std::max(place + 1, oldest_)) {
    if (undecided_run_ && !has_others_queued_) return;
    if (at(place).step.stage == Stage::kQueued && !visit_queued(at(place), visit)) return;
    if (place < oldest_ || at(place).step.stage == Stage::kAnswered) continue;
    const RequestStep& step = at(place).step;
    const bool for_runs = is_for_runs(step, visit.rules);
    visit.earlier.add(step);
    visit.may_plan &= !for_runs || step.stage == Stage::kInRun;
    visit.has_others_queued |= !for_runs && step.stage == Stage::kQueued;
    if (step.is_weak() && visit.rules.order != PipelineOrder::kKey && visit.earlier.any(holds_up_everything)) return;
  }
  has_others_queued_ = visit.has_others_queued;
  if (!requests_.empty()) earlier_ = std::move(visit.earlier);
}

// Starts the request, alone or in a run, unless it must wait. Returns false if no later request may start either.
bool Pipeline::visit_queued(Request& request, Visit& visit) {
  const Host::Readiness readiness = host_.prepare(request);
  if (readiness == Host::Readiness::kRefused) host_.refuse(take(request, Stage::kStarted));
  if (readiness != Host::Readiness::kReady) return readiness == Host::Readiness::kRefused;
  const RequestStep& step = request.step;
  bool waits = visit.earlier.hold_up(step, visit.rules);
  if (!waits && host_.is_too_late(request)) {
    host_.refuse(take(request, Stage::kStarted));
    return true;
  }
  if (!waits && awaits_error(step, step.place)) return false;
  const bool for_runs = is_for_runs(step, visit.rules);
  if (for_runs && visit.may_plan && step.place >= visit.planned_until) {
    const Plan plan = plan_run(visit.rules);
    if (run_pays(plan.requests, visit.rules)) {
      start_run(plan);
      return true;
    }
    if (!plan.requests.empty()) visit.planned_until = plan.requests.back()->step.place + 1;
    waits |= plan.will_grow;
  }
  if (waits) return true;
  if (step.is_strong()) check_strong_start(visit.earlier, step, visit.rules);
  if (for_runs) expects_run_ = 0;
  host_.start(take(request, Stage::kStarted));
  return true;
}

// The task moves out, and the rest stays until the reply.
Pipeline::Request Pipeline::take(Request& request, Stage stage) {
  --queued_;
  request.step.stage = stage;
  earlier_.add(request.step);
  return {.step = request.step, .task = std::move(request.task)};
}

// Returns the longest run that could start now.
Pipeline::Plan Pipeline::plan_run(OrderRules rules) {
  Plan plan;
  if (undecided_run_ || !unsent_errors_.empty() || !host_.forms_runs()) return plan;
  EarlierSteps others;
  bool has_local_read = false;
  for (uint64_t place = oldest_; place < end_place() && plan.requests.size() < run_size_.max_requests(); ++place) {
    Request& request = at(place);
    const RequestStep& step = request.step;
    if (step.stage == Stage::kAnswered || step.stage == Stage::kInRun) continue;
    if (step.stage == Stage::kStarted || !is_for_runs(step, rules)) {
      others.add(step);
      has_local_read |= step.stage == Stage::kStarted && step.is_plain_local_read();
      continue;
    }
    if (!request.may_join || host_.is_too_late(request)) break;
    if (others.any([&](const RequestStep& other) { return holds_up_run(other, step, rules); })) {
      plan.will_grow = has_local_read;
      break;
    }
    plan.requests.push_back(&request);
  }
  const size_t fitting = host_.count_fitting(plan.requests, run_size_.max_commands());
  plan.will_grow &= fitting == plan.requests.size();
  plan.requests.resize(fitting);
  return plan;
}

void Pipeline::start_run(const Plan& plan) {
  CHECK(plan.requests.size() > RunSize::kLeastWaits, "runs rule 1: a run saves four waits or more");
  CHECK(!undecided_run_, "runs rule 3: a run overlaps only decided runs");
  std::vector<Request> run;
  run.reserve(plan.requests.size());
  for (Request* const request : plan.requests) run.push_back(take(*request, Stage::kInRun));
  undecided_run_ = run[0].step.place;
  expects_run_ = 2 * RunSize::kUsualCommands;
  host_.start_run(std::move(run));
}

}  // namespace capstan
