#include "server/admin/transaction_report.h"

#include <algorithm>
#include <set>

#include "server/execution/transactions/transaction_manager.h"
#include "server/node/worker/worker.h"
#include "server/shard/transactions/participant.h"

namespace capstan {
namespace {

constexpr std::string_view kCoordinatorRole = "coordinator";
constexpr std::string_view kParticipantRole = "participant";

std::vector<std::string> awaited_shard_names(const std::vector<ShardId>& shards) {
  std::vector<std::string> names;
  names.reserve(shards.size());
  for (const ShardId shard : shards) names.push_back("shard " + std::to_string(shard));
  return names;
}

// Unlike a monotonic time, a timestamp survives leader changes and restarts.
int64_t ms_since_timestamp(Hlc timestamp, int64_t now_ms) { return std::max<int64_t>(0, now_ms - timestamp.ms()); }

TransactionEntry describe_attempt(const TransactionAttempt& attempt, int64_t monotonic_now_ms) {
  constexpr std::string_view kPhaseNames[] = {"executing",  "preparing",  "deciding",
                                              "publishing", "committing", "committed"};
  const Coordinator& coordinator = attempt.coordinator();
  const TransactionId& id = coordinator.header().id;
  return {.id = id.to_string(),
          .role = kCoordinatorRole,
          .shard = id.home,
          .state = kPhaseNames[static_cast<size_t>(coordinator.phase())],
          .age_ms = monotonic_now_ms - attempt.requests()[0]->arrived_ms,
          .waiting_for =
              attempt.has_yielded() ? std::vector<std::string>{"script"} : awaited_shard_names(coordinator.awaited())};
}

TransactionEntry describe_queued(const SpanningRequest& request, int64_t monotonic_now_ms) {
  return {.role = kCoordinatorRole,
          .shard = request.task->shard,
          .state = "queued",
          .age_ms = monotonic_now_ms - request.arrived_ms,
          .waiting_for = {request.not_before_ms > monotonic_now_ms ? "retry" : "transactions"}};
}

TransactionEntry describe_decision(const TransactionId& id, const DecisionRow& row, int64_t now_ms) {
  return {.id = id.to_string(),
          .role = kCoordinatorRole,
          .shard = id.home,
          .state = "committed",
          .age_ms = ms_since_timestamp(row.committed_at, now_ms),
          .waiting_for = awaited_shard_names(row.participants)};
}

TransactionEntry describe_branch(const Branch& branch, ShardId shard, int64_t now_ms) {
  constexpr std::string_view kStateNames[] = {"open", "in-doubt", "committed"};
  const char* const awaited = branch.state == Branch::State::kCommitted  ? "log"
                              : branch.state == Branch::State::kPrepared ? "decision"
                              : branch.waits_for_lock                    ? "lock"
                                                                         : "coordinator";
  return {.id = branch.id.to_string(),
          .role = kParticipantRole,
          .shard = shard,
          .state = kStateNames[static_cast<size_t>(branch.state)],
          .age_ms = ms_since_timestamp(branch.timestamp, now_ms),
          .waiting_for = {awaited}};
}

void add_branches(TransactionReport& report, Shard& shard, int64_t now_ms) {
  for (const auto& [id, branch] : shard.participant().table().branches()) {
    const TransactionEntry& entry = report.entries.emplace_back(describe_branch(branch, shard.id(), now_ms));
    if (branch.state != Branch::State::kPrepared) continue;
    ++report.in_doubt;
    report.oldest_in_doubt_ms = std::max(report.oldest_in_doubt_ms, entry.age_ms);
  }
}

}  // namespace

TransactionReport report_transactions(Worker& worker) {
  TransactionManager& manager = worker.executor().transactions();
  const TransactionManager::Statistics& counted = manager.statistics();
  TransactionReport report{.commits = counted.commits,
                           .retries = counted.retries,
                           .failures = counted.failures,
                           .weak_requests = counted.weak_requests,
                           .runs = counted.runs,
                           .run_requests = counted.run_requests,
                           .returned_runs = counted.returned_runs,
                           .queued = manager.queue().waiting().size()};
  std::set<TransactionId> running;
  manager.for_each_attempt([&](const TransactionAttempt& attempt) {
    running.insert(attempt.coordinator().header().id);
    report.entries.push_back(describe_attempt(attempt, worker.monotonic_now_ms()));
  });
  report.running = running.size();
  for (const auto& request : manager.queue().waiting())
    report.entries.push_back(describe_queued(*request, worker.monotonic_now_ms()));
  for (const DeletedShard& shard : worker.lifecycle().deleted()) report.lock_waits += shard.lock_waits;
  for (const auto& shard : worker.executor().shards()) {
    report.lock_waits += shard->participant().statistics().lock_waits;
    add_branches(report, *shard, worker.now_ms());
    for (const auto& [id, decision] : shard->participant().table().decisions()) {
      if (!running.contains(id)) report.entries.push_back(describe_decision(id, decision.row, worker.now_ms()));
    }
  }
  return report;
}

}  // namespace capstan
