#include "server/client/stalled_reads.h"

#include "base/clock.h"
#include "server/client/client_host.h"

namespace capstan {

FollowerReads::Verdict StalledReads::admit(Connection& connection, Shard& shard, size_t end, size_t size) {
  Session& session = connection.session;
  FollowerReads& reads = host_.executor().follower_reads();
  if (end > session.read_index.bytes) session.read_index = {reads.ticket(), size, monotonic_ns()};
  const FollowerReads::Verdict verdict = reads.check(shard, session.read_index.ticket, session.id);
  if (verdict.kind != FollowerReads::Verdict::Kind::kWait) return verdict;
  session.set(kAwaitsReadIndex);
  waiters_.push_back({session.id, shard.id()});
  return verdict;
}

bool StalledReads::has_news() const { return host_.executor().follower_reads().changes() != seen_changes_; }

void StalledReads::resume_waiters() {
  FollowerReads& reads = host_.executor().follower_reads();
  seen_changes_ = reads.changes();
  resuming_.swap(waiters_);
  for (const Waiter& waiter : resuming_) {
    Connection* const connection = host_.clients().find(waiter.client);
    if (connection == nullptr) continue;
    Shard* const shard = host_.executor().shard(waiter.shard);
    if (shard != nullptr && reads.check(*shard, connection->session.read_index.ticket, waiter.client).kind ==
                                FollowerReads::Verdict::Kind::kWait) {
      waiters_.push_back(waiter);
      continue;
    }
    connection->session.set(kAwaitsReadIndex, false);
    connection->resume();
    host_.clients().eviction().after_commands(*connection);
  }
  resuming_.clear();
}

}  // namespace capstan
