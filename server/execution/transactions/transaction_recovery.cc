#include "server/execution/transactions/transaction_recovery.h"

#include "base/check.h"
#include "base/clock.h"
#include "server/shard/transactions/participant.h"

namespace capstan {
namespace {

// The next two times grow by this many round trips.
constexpr int64_t kRoundTripsOfPatience = 4;
constexpr int64_t kSilenceMs = 200;
// An open branch is given up if the home shard does not answer within this time.
constexpr int64_t kOpenStatusTimeoutMs = 700;
// These requests wait for a commit. A slow disk may need five seconds for a running sync, and as long for the next.
constexpr int64_t kRecoveryTimeoutMs = 15'000;

// Such a branch has nothing stored, so it ends when its coordinator is gone.
bool lives_in_memory(const Branch& branch) {
  return branch.state == Branch::State::kOpen || branch.state == Branch::State::kPublishing;
}

BranchRequest recovery_request(BranchRequest::Kind kind, const TransactionId& id, Hlc commit_time = {}) {
  return {.kind = kind, .header = {.id = id}, .commit_time = commit_time, .durable = true};
}

}  // namespace

BranchTable* TransactionRecovery::table_of(ShardId shard) const {
  Shard* const found = shards_.find(shard);
  return found != nullptr && found->serves(Level::kStrong) ? &found->participant().table() : nullptr;
}

// Sending may change the tables, so the work is collected first.
void TransactionRecovery::check(int64_t now_ms) {
  for (const auto& shard : shards_) {
    BranchTable* const table = table_of(shard->id());
    if (table == nullptr) continue;
    const int64_t silence_ms = kSilenceMs + kRoundTripsOfPatience * shards_.round_trip_ms(shard->id());
    drop_abandoned_homes(shard->id(), *table, now_ms - silence_ms);
    std::vector<std::pair<TransactionId, bool>> silent;
    for (auto& [id, branch] : table->branches()) {
      const bool waits =
          branch.state == Branch::State::kPrepared || (id.home != shard->id() && lives_in_memory(branch));
      if (waits && now_ms - branch.heard_ms >= silence_ms && !std::exchange(branch.asks_home, true))
        silent.emplace_back(id, branch.state == Branch::State::kPrepared);
    }
    std::vector<std::pair<TransactionId, DecisionRow>> decided;
    const uint64_t applied = shard->keyspace().meta().applied()[shard->log()];
    for (auto& [id, decision] : table->decisions()) {
      const bool is_old = decision.index <= applied && now_ms - decision.since_ms >= silence_ms;
      if (is_old && !std::exchange(decision.being_sent, true)) decided.emplace_back(id, decision.row);
    }
    for (const auto& [id, prepared] : silent) ask_home(shard->id(), id, prepared);
    for (const auto& [id, row] : decided) repeat_commit(id, row);
  }
}

// ---- a participant

void TransactionRecovery::ask_home(ShardId shard, const TransactionId& id, bool prepared) {
  client_.send(id.home, recovery_request(BranchRequest::Kind::kStatus, id),
               strong_within(prepared ? kRecoveryTimeoutMs
                                      : kOpenStatusTimeoutMs + kRoundTripsOfPatience * shards_.round_trip_ms(shard)),
               [this, shard, id](const BranchReply& reply) { on_status(shard, id, reply); });
}

void TransactionRecovery::on_status(ShardId shard, const TransactionId& id, const BranchReply& reply) {
  using Status = BranchReply::Status;
  Shard* const participant = shards_.find(shard);
  Branch* const branch = participant == nullptr ? nullptr : participant->participant().table().find(id);
  if (branch == nullptr) return;
  branch->asks_home = false;
  // The home may have missed the timeout because it evaluates this very transaction.
  const bool may_compute =
      reply.status == Status::kFailed &&
      (timeouts_.has_computed(host_.sink.leader_of(id.home), branch->heard_ms) ||
       (host_.turn.settings().cluster && timeouts_.has_computed(host_.nodes().me, branch->heard_ms)));
  if (reply.status == Status::kOpen || may_compute) {
    branch->heard_ms = monotonic_ms();
  } else if (lives_in_memory(*branch)) {
    participant->participant().table().release(*branch);
  } else if (reply.status == Status::kCommitted || reply.status == Status::kAborted) {
    const auto kind = reply.status == Status::kCommitted ? BranchRequest::Kind::kCommit : BranchRequest::Kind::kAbort;
    client_.send(shard, recovery_request(kind, id, reply.time), strong_within(kRecoveryTimeoutMs), nullptr);
  }
}

// ---- the home shard

// An abort can time out in the home shard's own queue, for example during a handover that fails. The open branch would
// then keep its locks, and tell the other participants to keep theirs.
void TransactionRecovery::drop_abandoned_homes(ShardId shard, BranchTable& table, int64_t heard_before_ms) {
  for (auto at = table.branches().begin(); at != table.branches().end();) {
    auto& [id, branch] = *at++;
    if (id.home == shard && lives_in_memory(branch) && branch.heard_ms <= heard_before_ms && !is_running_(id))
      table.release(branch);
  }
}

// On a single node, the status request makes the decision durable before any participant acts on it.
void TransactionRecovery::repeat_commit(const TransactionId& id, const DecisionRow& row) {
  struct Progress {
    size_t awaited = 0;
    bool all_applied = true;
  };
  const auto progress = std::make_shared<Progress>(Progress{row.participants.size()});
  const auto on_reply = [this, id, progress](const BranchReply& reply) {
    CHECK(progress->awaited > 0, "transactions rule 6: each participant counts once");
    progress->all_applied &= reply.status == BranchReply::Status::kCommitted;
    Shard* const home = shards_.find(id.home);
    if (--progress->awaited != 0 || home == nullptr) return;
    BranchTable& table = home->participant().table();
    if (progress->all_applied) table.forget(id);
    if (const auto left = table.decisions().find(id); left != table.decisions().end()) left->second.being_sent = false;
  };
  const auto send_commits = [this, id, row, on_reply](const BranchReply& decision) {
    for (const ShardId shard : row.participants) {
      if (decision.status != BranchReply::Status::kCommitted) {
        on_reply(decision);
        continue;
      }
      client_.send(shard, recovery_request(BranchRequest::Kind::kCommit, id, row.committed_at),
                   strong_within(kRecoveryTimeoutMs), on_reply);
    }
  };
  client_.send(id.home, recovery_request(BranchRequest::Kind::kStatus, id), strong_within(kRecoveryTimeoutMs),
               send_commits);
}

}  // namespace capstan
