#include "quorum/quorums/responder.h"

#include <algorithm>
#include <utility>

namespace capstan {

void QuorumResponder::receive(NodeIndex from, Probe probe) {
  // Acknowledgements are cumulative, so beyond this bound a newer round replaces the one before it.
  constexpr size_t kMaxUnacknowledged = 1024;
  Coordinator& coordinator = coordinators_[from];
  if (coordinator.incarnation != probe.incarnation) coordinator = {.incarnation = probe.incarnation};
  coordinator.received = probe.round;
  if (coordinator.unacknowledged.size() == kMaxUnacknowledged) coordinator.unacknowledged.pop_back();
  coordinator.unacknowledged.push_back({probe.round, probe.for_write, probe.applied});
  coordinator.unanswered.push_back(std::move(probe));
}

void QuorumResponder::flush(int64_t now_ms) {
  for (NodeIndex node = 0; node < coordinators_.size(); ++node) {
    if (!coordinators_[node].unacknowledged.empty()) answer(node, now_ms);
    withdraw_raft_tail(node, now_ms);
  }
}

void QuorumResponder::answer(NodeIndex node, int64_t now_ms) {
  Coordinator& coordinator = coordinators_[node];
  const bool advanced = acknowledge(coordinator);
  if (advanced && coordinator.unanswered.empty())
    host_.send(node, make_reply(coordinator, coordinator.received, now_ms));
  for (const Probe& probe : coordinator.unanswered) {
    ProbeReply reply = make_reply(coordinator, probe.round, now_ms);
    if (reply.state == ReplicaState::kComplete && reply.applied != probe.applied)
      reply.digests = digests_of(probe.keys);
    if (!reply.raft_tail.empty()) coordinator.newer_tail = probe.round;
    host_.send(node, std::move(reply));
  }
  coordinator.unanswered.clear();
  if (advanced) coordinator.catch_up.reset();
  if (coordinator.catch_up.due(!coordinator.unacknowledged.empty(), now_ms)) host_.catch_up_from(node);
}

void QuorumResponder::withdraw_raft_tail(NodeIndex node, int64_t now_ms) {
  constexpr int64_t kIntervalMs = 50;  // limits the extra replies, which quick commits make useless
  Coordinator& coordinator = coordinators_[node];
  if (coordinator.watched_tail != 0) {
    const int64_t since_ms = coordinator.watched_since_ms;
    if (now_ms - since_ms < kIntervalMs || !host_.raft_tail(since_ms).empty()) return;
    host_.send(node, make_reply(coordinator, coordinator.watched_tail, since_ms));
  }
  coordinator.watched_tail = std::exchange(coordinator.newer_tail, 0);
  coordinator.watched_since_ms = now_ms;
}

int64_t QuorumResponder::deadline_ms() const {
  int64_t deadline = INT64_MAX;
  for (const Coordinator& coordinator : coordinators_)
    deadline = std::min(deadline, coordinator.catch_up.deadline_ms());
  return deadline;
}

// Returns true if a further round is acknowledged.
bool QuorumResponder::acknowledge(Coordinator& coordinator) {
  if (host_.state() == ReplicaState::kTransferring) return false;
  const QuorumRound before = coordinator.acknowledged;
  for (auto& waiting = coordinator.unacknowledged; !waiting.empty(); waiting.pop_front()) {
    const Unacknowledged& next = waiting.front();
    if (!host_.has_applied(next.clock) || (next.for_write && !host_.prepare_acknowledgement())) break;
    coordinator.acknowledged = next.round;
  }
  return coordinator.acknowledged != before;
}

ProbeReply QuorumResponder::make_reply(const Coordinator& coordinator, QuorumRound round, int64_t time_ms) const {
  return {coordinator.incarnation, round,           std::min(coordinator.acknowledged, round),
          host_.state(),           host_.applied(), host_.raft_tail(time_ms)};
}

std::vector<uint64_t> QuorumResponder::digests_of(std::string_view keys) {
  std::vector<uint64_t> digests;
  for (Decoder in(keys); in.remaining() > 0;) {
    const Database database = in.u8();
    const std::string_view key = in.bytes();
    const std::optional<uint64_t> digest =
        in.ok() && database < kDatabases ? host_.digest(database, key) : std::nullopt;
    if (!digest) return {};
    digests.push_back(*digest);
  }
  return digests;
}

}  // namespace capstan
