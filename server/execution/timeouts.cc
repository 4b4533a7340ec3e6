#include "server/execution/timeouts.h"

#include "server/execution/forwarding/forwarding.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

// A failed transaction does not know which of its shards was silent, so its failure counts for all transactions.
constexpr ShardId kAnyTransaction = std::numeric_limits<ShardId>::max();

RequestEnd::Order order_of(const TimedRequest& request) {
  return {request.deadline.started_ms, request.origin.reply_to.place};
}

RequestNeeds needs_of(const TimedRequest& request) {
  const BasicConsistency& asked = request.consistency;
  unsigned kinds = asked.level == Level::kStrong ? RequestNeeds::kLeader : RequestNeeds::kReplica;
  const Consistency* const options = request.task != nullptr ? &request.task->consistency : nullptr;
  if (options != nullptr && (options->session || options->max_age_ms >= 0 || !options->after.empty()))
    kinds |= RequestNeeds::kRecency;
  return {kinds, asked.write.is_set() ? asked.write : asked.read};
}

// The error of the whole request. That of one command in a transaction or run does not count.
const ErrorClass& error_of_request(const Task* task, std::string_view reply) {
  if (const auto* const block = task != nullptr ? task->as<Transaction>() : nullptr;
      block != nullptr && !block->refused)
    return classify_reply(block->instead);
  const Run* const run = task != nullptr ? task->as<Run>() : nullptr;
  return classify_reply(run != nullptr && run->ending == Run::Ending::kCommitted ? reply.substr(run->reply_ends.back())
                                                                                 : reply);
}

}  // namespace

const ProgressLog& Timeouts::log_of(uint64_t client) const {
  static const ProgressLog kEmpty;
  const auto found = logs_.find(client);
  return found == logs_.end() ? kEmpty : found->second;
}

void Timeouts::start(Task& task) const {
  if (task.deadline.started_ms != 0) return;
  task.deadline = {now_ms(), task.consistency.timeout_ms, now_ms() - lost_ms(timed(task))};
  if (waited_ms(task) < task.deadline.timeout_ms + RequestDeadline::kGraceMs) task.deadline.give_grace(now_ms());
}

// The rule: the time starts again at the end of each earlier request, less what failures have used up.
RequestDeadline Timeouts::current_deadline(const TimedRequest& request) const {
  RequestDeadline deadline = request.deadline;
  if (logs_.empty() || !request.consistency.has_default_timeout || is_mutant(TransactionMutant::kIgnoresProgress))
    return deadline;
  const int64_t progress_ms = log_of(request.origin.reply_to.client).last_end_before(order_of(request));
  deadline.since_ms = std::max(deadline.since_ms, progress_ms - lost_ms(request));
  return deadline;
}

// Returns how long the request has waited behind failures that count for it. An outage also uses up its grace:
// otherwise each request would start with too little time, fail, and make the next one late.
int64_t Timeouts::lost_ms(const TimedRequest& request) const {
  const RequestOrigin& origin = request.origin;
  if (!has_failures(origin.reply_to.client) || origin.arrived_ms == 0 || is_mutant(TransactionMutant::kTimeoutsAddUp))
    return 0;
  const int64_t timeout_ms = request.consistency.timeout_ms;
  const std::optional<ShardId> leaderless = find_leaderless(request);
  int64_t most_ms = 0;
  for (const RequestEnd& failure : log_of(origin.reply_to.client).failures()) {
    const int64_t behind_ms = std::min(failure.at_ms - origin.arrived_ms, failure.lost_ms);
    const bool is_alike = needs_of(request).include(failure.needs);
    const bool needs_it = (leaderless && std::ranges::contains(failure.leaderless, *leaderless)) ||
                          (is_alike && find_shard(request, [&](ShardId shard) { return shard == failure.shard; }));
    if (needs_it && behind_ms > 0 && failure.is_outage && failure.lost_ms >= timeout_ms * 4 / 5)
      return timeout_ms + RequestDeadline::kGraceMs;
    if (needs_it || (is_alike && failure.suspects_all_shards) || !request.consistency.has_default_timeout)
      most_ms = std::max(most_ms, behind_ms);
    // The weak levels may need the same majority as the leader.
    if (failure.suspects_all_shards && failure.is_outage && failure.needs == RequestNeeds{RequestNeeds::kLeader})
      most_ms = std::max(most_ms, std::min(behind_ms, timeout_ms));
  }
  return most_ms;
}

std::optional<ShardId> Timeouts::find_shard(const TimedRequest& request,
                                            absl::FunctionRef<bool(ShardId)> matches) const {
  std::optional<ShardId> found;
  const auto visit = [&](ShardId shard) { found = !found && matches(shard) ? shard : found; };
  visit(request.shard);
  if (request.task == nullptr || !request.task->spans) return found;
  visit(kAnyTransaction);
  request.task->for_each_command([&](const CommandSpec& spec, Database, Router::Words words) {
    for_each_key(spec, words, [&](size_t i) { visit(host_.turn.router().shard_of(words[i])); });
    if (spec.scope == Scope::kEveryShard) std::ranges::for_each(host_.turn.router().table().ids(), visit);
  });
  return found;
}

std::optional<ShardId> Timeouts::find_leaderless(const TimedRequest& request) const {
  if (request.consistency.level != Level::kStrong) return std::nullopt;
  return find_shard(request,
                    [this](ShardId shard) { return shard != kAnyTransaction && !host_.sink.has_leader(shard); });
}

// Once a majority is connected again, requests wait for its election.
std::optional<ShardId> Timeouts::find_unreachable(const Task& task) const {
  const std::span<const ShardId> leaderless = host_.sink.long_leaderless_shards();
  if (leaderless.empty()) [[likely]]
    return std::nullopt;
  return find_shard(timed(task), [&](ShardId shard) {
    return std::ranges::contains(leaderless, shard) && shards_.lacks_majority(shard);
  });
}

// A LOCAL request may still run if it need not wait.
bool Timeouts::is_too_late(const Task& task) const {
  return lost_ms(timed(task)) - RequestDeadline::kGraceMs / 2 > task.consistency.timeout_ms &&
         (task.level() != Level::kLocal || task.consistency.write.is_set());
}

bool Timeouts::is_dropped(const Task& task) const {
  return std::ranges::any_of(log_of(task.reply_to.client).failures(), [&task](const RequestEnd& failure) {
    return failure.drops_later_writes && failure.order.second < task.reply_to.place && task.writes();
  });
}

// A quick request need not be noted, because the time of the later ones has only just begun. Quick errors would also
// add up to a timeout.
void Timeouts::note_end(const TimedRequest& request, std::string_view reply) {
  const uint64_t client = request.origin.reply_to.client;
  const Task* const task = request.task;
  const int64_t took_ms = now_ms() - request.deadline.started_ms;
  const int64_t quick_ms = std::min<int64_t>(request.deadline.timeout_ms / 4, 100);
  const bool has_departed = task != nullptr && task->client_departed;
  const bool had_failures = has_failures(client);
  if ((took_ms <= quick_ms && !had_failures && !has_departed) || request.origin.arrived_ms == 0 ||
      request.deadline.started_ms == 0)
    return;
  const ErrorClass& error = error_of_request(task, reply);
  const bool has_returned = task != nullptr && task->is_run() && task->as<Run>()->ending == Run::Ending::kReturned;
  RequestEnd end{order_of(request), now_ms(), needs_of(request)};
  if ((error.cause != ErrorClass::Cause::kRequest || has_returned) && (task == nullptr || !task->has_blocked())) {
    describe_failure(request, error, end);
    end.drops_later_writes = has_departed && error.interrupts_pipeline();
    if (has_returned) end = {end.order, end.at_ms, {RequestNeeds::kRetry}, end.lost_ms, end.leaderless};
    if (std::min(took_ms, end.lost_ms) <= quick_ms && !end.drops_later_writes) return;
  }
  if (add_end(client, end) && (had_failures || end.lost_ms > 0 || took_ms >= request.deadline.timeout_ms / 10))
    host_.sink.share_end(client, end);
}

void Timeouts::describe_failure(const TimedRequest& request, const ErrorClass& error, RequestEnd& end) const {
  using Cause = ErrorClass::Cause;
  const RequestDeadline deadline = current_deadline(request);
  const std::optional<ShardId> leaderless = find_leaderless(request);
  const bool is_silent = leaderless || error.cause == Cause::kShardDown || error.effect == ErrorClass::Effect::kUnknown;
  end.lost_ms = std::max<int64_t>(std::min(end.at_ms, deadline.end_ms() + 1) - deadline.since_ms, 1);
  end.shard = leaderless.value_or(request.task != nullptr && request.task->spans ? kAnyTransaction : request.shard);
  end.has_timed_out = end.lost_ms >= deadline.timeout_ms * 4 / 5;
  end.is_outage = is_silent || error.cause == Cause::kQuorum;
  bool has_other_leader = false;
  for (const ShardId id : host_.turn.router().table().ids()) {
    if (!host_.sink.has_leader(id)) end.leaderless.push_back(id);
    has_other_leader |= leaderless && host_.sink.has_leader(id) && host_.sink.leader_of(id) != host_.nodes().me;
  }
  end.suspects_all_shards = leaderless ? !has_other_leader : is_silent || error.cause != Cause::kInterrupted;
  if (error.cause == Cause::kQuorum && end.needs.quorum.is_set()) end.needs.kinds = 0;
  if (is_silent && request.consistency.level == Level::kStrong) end.needs = {RequestNeeds::kLeader};
}

bool Timeouts::add_end(uint64_t client, const RequestEnd& end) {
  return logs_[client].add(end, host_.turn.settings().strong_timeout_ms / 50);
}

void Timeouts::forget_old() {
  constexpr int64_t kIntervalMs = 100;
  if (logs_.empty() || now_ms() - forgot_at_ms_ < kIntervalMs) return;
  forgot_at_ms_ = now_ms();
  absl::erase_if(logs_, [this](auto& each) {
    return each.second.forget_old(forgot_at_ms_, 2 * host_.turn.settings().strong_timeout_ms);
  });
}

bool Timeouts::has_computed(std::string_view node, int64_t since_ms) const {
  const auto is_node = [node](std::string_view name) { return name == node; };
  return computations_ != nullptr && !computations_->since(since_ms, is_node).empty();
}

// The replicas need about as long to apply a large write as the leader took to compute it.
int64_t Timeouts::left_ms(const TimedRequest& request) const {
  constexpr int64_t kLongestExtensionMs = 60'000;
  const RequestDeadline deadline = current_deadline(request);
  const auto is_awaited = [&](std::string_view node) {
    const cluster::ShardPlacement* const placement = shards_.placement_of(request.shard);
    const bool lacks_leader = request.consistency.level == Level::kStrong && !host_.sink.has_leader(request.shard);
    if (placement == nullptr || lacks_leader) return false;
    const bool may_span = request.task != nullptr && (request.task->spans || request.task->invokes_script());
    return may_span || node == host_.nodes().me || placement->find(node) != nullptr;
  };
  int64_t more_ms = 0;
  if (computations_ != nullptr && !deadline.is_short()) {
    for (const auto& [start_ms, end_ms] : computations_->since(deadline.since_ms, is_awaited)) {
      const int64_t overrun_ms = std::max<int64_t>(end_ms - deadline.end_ms(), 0);
      more_ms = std::max(more_ms, overrun_ms + std::min(end_ms - start_ms, deadline.timeout_ms));
    }
  }
  return deadline.end_ms() + std::min(more_ms, kLongestExtensionMs) - now_ms();
}

std::string Timeouts::too_late_error() const {
  const bool has_leaders = std::ranges::all_of(host_.turn.router().table().ranges(),
                                               [this](const auto& each) { return host_.sink.has_leader(each.shard); });
  return std::string(has_leaders ? "TRYAGAIN" : "CLUSTERDOWN") +
         " the command timed out behind earlier ones, and did not start";
}

// A timeout restarts in steps, because each restart costs a forwarded task a message.
int64_t Timeouts::restart_step_ms(const Task& task, int64_t at_ms) const {
  const int64_t step_ms = at_ms - current_deadline(timed(task)).since_ms;
  return step_ms >= std::min<int64_t>(task.deadline.timeout_ms / 5, 500) ? step_ms : 0;
}

void Timeouts::postpone(Task& task, int64_t more_ms) {
  if (more_ms <= 0) return;
  const auto move = [this](Task& each, int64_t by_ms) {
    if (each.remote && by_ms > 0) {
      // The caller of a task that has blocked may have no deadline that it could move.
      if (each.has_blocked()) return;
      encode_running(each, by_ms, host_.peers.to_peer(each.remote->node));
    }
    each.deadline.since_ms = current_deadline(timed(each)).since_ms + by_ms;
    each.deadline.grace_end_ms += by_ms;
  };
  move(task, more_ms);
  const int64_t at_ms = std::min(task.deadline.since_ms, now_ms());
  queues_.for_each(ClientShard(task), [&](Task& each) { move(each, restart_step_ms(each, at_ms)); });
}

}  // namespace capstan
