#include "server/client/stalled_reads.h"

#include "base/clock.h"
#include "server/client/client_set.h"
#include "server/execution/executor.h"

namespace capstan {

FollowerReads::Verdict StalledReads::admit(Connection& connection, Shard& shard, size_t end, size_t size) {
  Session& session = connection.session;
  FollowerReads& reads = executor_.follower_reads();
  if (end > session.read_index.bytes) session.read_index = {reads.ticket(), size, monotonic_ns()};
  const FollowerReads::Verdict verdict = reads.check(shard, session.read_index.ticket, session.id);
  if (verdict.kind != FollowerReads::Verdict::Kind::kWait) return verdict;
  session.set(kAwaitsReadIndex);
  waiters_.push_back({session.id, shard.id()});
  return verdict;
}

bool StalledReads::has_news() const { return executor_.follower_reads().changes() != seen_changes_; }

void StalledReads::resume_waiters() {
  FollowerReads& reads = executor_.follower_reads();
  seen_changes_ = reads.changes();
  resuming_.swap(waiters_);
  for (const Waiter& waiter : resuming_) {
    Connection* const connection = clients_.find(waiter.client);
    if (connection == nullptr) continue;
    Shard* const shard = executor_.shard(waiter.shard);
    if (shard != nullptr && reads.check(*shard, connection->session.read_index.ticket, waiter.client).kind ==
                                FollowerReads::Verdict::Kind::kWait) {
      waiters_.push_back(waiter);
      continue;
    }
    connection->session.set(kAwaitsReadIndex, false);
    connection->resume();
    clients_.eviction().after_commands(*connection);
  }
  resuming_.clear();
}

}  // namespace capstan
