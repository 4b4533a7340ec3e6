#include "server/execution/reads/read_grants.h"

#include <algorithm>
#include <utility>

#include "base/clock.h"
#include "server/execution/resharding/slot_gate.h"
#include "server/shard/lock_gate.h"

namespace capstan {

// A transaction takes its place in the order while it holds its locks, before any record shows it to a follower.
bool ReadGrants::may_grant(Shard& shard) const {
  constexpr size_t kMaxHeld = 4096;
  if (!shard.replica().can_propose() || gate_.guards(shard.id()) || held_.size() >= kMaxHeld) return false;
  return !shard.lock_gate().active() || is_mutant(FollowerReadMutant::kIgnoresLocks);
}

void ReadGrants::on_request(unsigned node, Shard& shard, uint64_t round) {
  Answer answer{node, shard.id(), {}, {ReadIndexMessage::Kind::kDecline, round}};
  if (may_grant(shard)) {
    const consensus::Group& raft = shard.replica().raft();
    answer.point = shard.control().read_point(boot_ns());
    answer.message.kind = ReadIndexMessage::Kind::kGrant;
    ReadGrant& grant = answer.message.grant;
    grant = {.term = raft.term(),
             .clock = shard.clocks().visible_at(Level::kLocal),
             .settled = !shard.replica().has_unsettled_writes(),
             .last = raft.log().last(),
             .time_ms = std::max(HybridClock(shard.clock()).time(wall_ms()), int64_t{0})};
    grant.clock.set(shard.log(), std::max(raft.commit(), answer.point.index));
  }
  if (!try_send(answer)) held_.push_back(std::move(answer));
}

bool ReadGrants::try_send(Answer& answer) {
  ReadIndexMessage& message = answer.message;
  const Shard* const shard = shards_.find(answer.shard);
  if (shard == nullptr || !shard->replica().leads_in(message.grant.term))
    message.kind = ReadIndexMessage::Kind::kDecline;
  if (message.kind == ReadIndexMessage::Kind::kGrant && !shard->replica().raft().released(answer.point)) return false;
  message.encode(answer.shard, host_.peers.to_peer(answer.node));
  return true;
}

void ReadGrants::release_held() {
  std::vector<Answer> held = std::exchange(held_, {});
  for (Answer& answer : held) {
    if (!try_send(answer)) held_.push_back(std::move(answer));
  }
}

}  // namespace capstan
