#include "server/admin/transaction_report.h"

#include <algorithm>
#include <set>

#include "server/execution/executor.h"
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
  constexpr std::string_view kPhaseNames[] = {"executing",  "preparing",  "deciding", "committing",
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
  constexpr std::string_view kStateNames[] = {"open", "in-doubt", "committed", "committed"};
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

}  // namespace

std::vector<TransactionEntry> list_transactions(Worker& worker) {
  TransactionManager& manager = worker.executor().transactions();
  std::vector<TransactionEntry> entries;
  std::set<TransactionId> running;
  manager.for_each_attempt([&](const TransactionAttempt& attempt) {
    running.insert(attempt.coordinator().header().id);
    entries.push_back(describe_attempt(attempt, worker.monotonic_now_ms()));
  });
  for (const auto& request : manager.queue().waiting())
    entries.push_back(describe_queued(*request, worker.monotonic_now_ms()));
  for (const auto& shard : worker.executor().shards()) {
    for (const auto& [id, branch] : shard->participant().table().branches())
      entries.push_back(describe_branch(branch, shard->id(), worker.now_ms()));
    for (const auto& [id, decision] : shard->participant().table().decisions()) {
      if (!running.contains(id)) entries.push_back(describe_decision(id, decision.row, worker.now_ms()));
    }
  }
  return entries;
}

Figures transaction_figures(Worker& worker) {
  TransactionManager& manager = worker.executor().transactions();
  Figures figures;
  figures["transactions_queued"] = manager.queue().waiting().size();
  manager.for_each_attempt([&](const TransactionAttempt&) { ++figures["transactions_running"]; });
  uint64_t& oldest_ms = figures["oldest_in_doubt_seconds"];
  for (const auto& shard : worker.executor().shards()) {
    for (const auto& [id, branch] : shard->participant().table().branches()) {
      if (branch.state != Branch::State::kPrepared) continue;
      ++figures["transactions_in_doubt"];
      oldest_ms = std::max<uint64_t>(oldest_ms, ms_since_timestamp(branch.timestamp, worker.now_ms()));
    }
  }
  return figures;
}

}  // namespace capstan
