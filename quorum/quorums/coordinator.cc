#include "quorum/quorums/coordinator.h"

#include <algorithm>
#include <utility>

namespace capstan {
namespace {

constexpr int64_t kReprobeMs = 100;
constexpr int64_t kFreshnessIntervalMs = 1000;
constexpr int64_t kRaftTailPatienceMs = 1000;
constexpr size_t kMaxProbeKeyBytes = 256 << 10;

// A replica never drops a committed entry. So whatever a later reply leaves out of the tail was not acknowledged.
void shorten_raft_tail(Clock& tail, const ProbeReply& later) {
  if (tail.empty() || later.state != ReplicaState::kComplete) return;
  const Dot end = *tail.begin();
  tail.set(end.log, std::min(end.number, std::max(later.raft_tail[end.log], later.applied[end.log])));
}

}  // namespace

// ---- writes

QuorumRound QuorumCoordinator::begin_write() { return last_write_round_ = round_ + 1; }

bool QuorumCoordinator::reachable(NodeIndex node) const {
  return !nodes_.down(node) && replicas_[node].state != ReplicaState::kTransferring;
}

bool QuorumCoordinator::silent(NodeIndex node) const {
  const Replica& replica = replicas_[node];
  return replica.answered < replica.sent && now_ms_ - replica.waiting_since_ms >= kSilenceMs;
}

// ---- reads

ReadTicket QuorumCoordinator::begin_read(std::span<const Key> keys) {
  if (!next_reads_) {
    next_reads_ = std::make_shared<ReadRound>();
    next_reads_->replies.resize(nodes_.homes());
  }
  ReadRound& round = *next_reads_;
  ReadTicket ticket;
  ticket.round_ = next_reads_;
  ticket.first_key_ = round.key_count;
  ticket.key_offset_ = round.keys.size();
  size_t bytes = round.keys.size();
  for (const Key& key : keys) bytes += key.name.size() + 2;
  if (bytes > kMaxProbeKeyBytes) return ticket;
  Encoder out(round.keys);
  for (const Key& key : keys) {
    out.u8(key.database);
    out.bytes(key.name);
  }
  ticket.key_count_ = static_cast<uint32_t>(keys.size());
  round.key_count += ticket.key_count_;
  return ticket;
}

// A weak read must stay available while the shard cannot commit, so its wait for the Raft tail ends.
QuorumStatus QuorumCoordinator::check_read(ReadTicket& ticket, const Quorum& quorum) {
  return check_round(ticket, quorum, now_ms_ - ticket.round_->sent_ms < kRaftTailPatienceMs);
}

QuorumStatus QuorumCoordinator::check_round(ReadTicket& ticket, const Quorum& quorum, bool needs_raft_tail) {
  const ReadRound& round = *ticket.round_;
  const ReplicaState own_state = host_.state();
  const auto is_included = [&](NodeIndex node) {
    if (node == nodes_.self()) return own_state == ReplicaState::kComplete;
    const std::optional<ProbeReply>& reply = round.replies[node];
    return reply && reply->state == ReplicaState::kComplete && includes_state_of(*reply, ticket);
  };
  const QuorumTally tally = nodes_.tally(quorum, is_included);
  if (tally.met()) {
    const auto with_tail = [&](NodeIndex node) { return !awaits_raft_tail(round, node) && is_included(node); };
    const bool waits = needs_raft_tail && has_raft_tail(round) && must_see_strong_writes(quorum, tally) &&
                       !nodes_.tally(quorum, with_tail).met();
    return {waits ? QuorumStatus::State::kWaiting : QuorumStatus::State::kMet, tally};
  }
  // With every home replica connected, a recovery ends within moments.
  const auto may_count = [recovers = nodes_.homes_down() == 0](ReplicaState state) {
    return state == ReplicaState::kComplete || (state == ReplicaState::kRecovering && recovers);
  };
  const QuorumTally possible = nodes_.tally(quorum, [&](NodeIndex node) {
    if (node == nodes_.self()) return may_count(own_state);
    return !nodes_.down(node) && (!round.replies[node] || may_count(round.replies[node]->state));
  });
  if (possible.met()) return {QuorumStatus::State::kWaiting, tally};
  return {QuorumStatus::State::kUnreachable, possible};
}

bool QuorumCoordinator::expects_answers(const ReadTicket& ticket, const Quorum& quorum) const {
  const auto answers = [&](NodeIndex node) {
    if (node == nodes_.self()) return host_.state() == ReplicaState::kComplete;
    const std::optional<ProbeReply>& reply = ticket.round_->replies[node];
    return responsive(node) && (!reply || reply->state == ReplicaState::kComplete);
  };
  return nodes_.tally(quorum, answers).met();
}

bool QuorumCoordinator::has_read_after(int64_t time_ms, const Quorum& quorum) {
  return last_read_ && last_read_.round_->sent_ms > time_ms &&
         check_round(last_read_, quorum, true).state == QuorumStatus::State::kMet;
}

bool QuorumCoordinator::includes_state_of(const ProbeReply& reply, ReadTicket& ticket) {
  if (ticket.key_count_ > 0 && !reply.digests.empty()) {
    if (digests_match(reply, ticket)) return true;
    if (!std::exchange(ticket.repaired_, true)) ++read_repairs_;
  }
  return host_.has_applied(reply.applied);
}

bool QuorumCoordinator::digests_match(const ProbeReply& reply, const ReadTicket& ticket) {
  Decoder in(std::string_view(ticket.round_->keys).substr(ticket.key_offset_));
  for (uint32_t i = 0; i < ticket.key_count_; ++i) {
    const Database database = in.u8();
    if (host_.digest(database, in.bytes()) != reply.digests[ticket.first_key_ + i]) return false;
  }
  return true;
}

// Only a majority of the voters is sure to have them. A read must not wait for a commit in another data centre that it
// was meant to avoid, or that it cannot reach.
bool QuorumCoordinator::must_see_strong_writes(const Quorum& quorum, const QuorumTally& tally) const {
  if (tally.needed <= nodes_.replicas() / 2) return false;
  return !nodes_.spans_data_centres() || (quorum.kind != Quorum::Kind::kLocalQuorum && host_.reaches_voters());
}

// A STRONG write is acknowledged when a majority has it in the Raft log, and followers apply it later. So a replica
// counts towards a majority read only when its tail is applied here, or it has withdrawn the tail.
bool QuorumCoordinator::awaits_raft_tail(const ReadRound& round, NodeIndex node) const {
  const auto unapplied = [this](const Clock& tail) { return !tail.empty() && !host_.has_applied(tail); };
  if (node != nodes_.self()) return round.replies[node] && unapplied(round.replies[node]->raft_tail);
  return unapplied(round.own_raft_tail) && !host_.raft_tail(round.sent_ms).empty();
}

bool QuorumCoordinator::has_raft_tail(const ReadRound& round) const {
  for (NodeIndex node = 0; node < nodes_.homes(); ++node) {
    if (awaits_raft_tail(round, node)) return true;
  }
  return false;
}

bool QuorumCoordinator::fresh_since(int64_t time_ms) {
  check_freshness();
  if (fresh_at_ms_ >= time_ms || nodes_.homes() == 1) return true;
  if (!freshness_) freshness_ = begin_read({});
  freshness_is_awaited_ = true;
  return false;
}

// The rounds of all shards begin at the same time, so that they share their packets and wake-ups.
void QuorumCoordinator::track_freshness(int64_t now_ms) {
  const bool is_due = fresh_at_ms_ < now_ms - now_ms % kFreshnessIntervalMs;
  if (is_due && !freshness_ && nodes_.homes() > 1) freshness_ = begin_read({});
}

// The round stays open however long it takes. A replica that always lags would never complete a newer one.
void QuorumCoordinator::check_freshness() {
  if (!freshness_ || freshness_.round_ == next_reads_) return;
  if (check_round(freshness_, {Quorum::Kind::kQuorum}, true).state != QuorumStatus::State::kMet) return;
  fresh_at_ms_ = freshness_.round_->sent_ms;
  freshness_ = {};
  freshness_is_awaited_ = false;
}

// ---- recovery

// W - 1 other replicas have each such write, so any N - W + 1 complete ones include one of them. If more replicas lost
// data, all of them together have whatever is left.
bool QuorumCoordinator::has_recovered(uint32_t write_quorum) {
  if (!recovery_) recovery_ = begin_read({});
  uint32_t included = 0;
  uint32_t complete = 0;
  for (const std::optional<ProbeReply>& reply : recovery_.round_->replies) {
    if (!reply || reply->state == ReplicaState::kTransferring || !host_.has_applied(reply->applied)) continue;
    ++included;
    complete += reply->state == ReplicaState::kComplete;
  }
  const uint32_t homes = nodes_.homes();
  if (included + 1 < homes && complete + std::min(write_quorum, homes) <= homes) return false;
  recovery_ = {};
  return true;
}

bool QuorumCoordinator::includes_responsive_replicas(const ReadTicket& ticket) const {
  bool includes_any = false;
  for (NodeIndex node = 0; node < nodes_.homes(); ++node) {
    const std::optional<ProbeReply>& reply = ticket.round_->replies[node];
    if (node == nodes_.self() || (reply && reply->state == ReplicaState::kTransferring)) continue;
    const bool is_included = reply && host_.has_applied(reply->applied);
    if (!is_included && responsive(node)) return false;
    includes_any |= is_included;
  }
  return includes_any;
}

// ---- rounds

// A reply to a later round also answers the earlier ones, by its clock.
void QuorumCoordinator::receive(NodeIndex from, const ProbeReply& reply) {
  if (reply.incarnation != incarnation_ || reply.round > round_) return;
  Replica& replica = replicas_[from];
  replica.answered = std::max(replica.answered, reply.round);
  replica.acknowledged = std::max(replica.acknowledged, reply.acknowledged);
  replica.waiting_since_ms = now_ms_;
  replica.state = reply.state;
  for (const std::shared_ptr<ReadRound>& round : open_reads_) {
    if (round->number > reply.round) break;
    std::optional<ProbeReply>& kept = round->replies[from];
    // The first clock is kept: under load this replica might never catch up with the newest one.
    if (kept && kept->state <= reply.state) {
      shorten_raft_tail(kept->raft_tail, reply);
      continue;
    }
    kept = reply;
    if (round->number != reply.round || reply.digests.size() != round->key_count) kept->digests.clear();
  }
}

// The replica may have restarted and lost records that its earlier replies name.
void QuorumCoordinator::link_changed(NodeIndex node) {
  last_read_ = {};
  replicas_[node] = {.acknowledged = replicas_[node].acknowledged, .sent_ms = now_ms_ - kReprobeMs};
  for (const std::shared_ptr<ReadRound>& round : open_reads_) {
    std::optional<ProbeReply>& reply = round->replies[node];
    if (reply && !host_.has_applied(reply->applied)) reply.reset();
  }
}

void QuorumCoordinator::nodes_changed() {
  last_read_ = {};
  replicas_.assign(nodes_.homes(), {.sent_ms = now_ms_ - kReprobeMs});
  for (const std::shared_ptr<ReadRound>& round : open_reads_) round->replies.assign(nodes_.homes(), std::nullopt);
  if (next_reads_) next_reads_->replies.resize(nodes_.homes());
  if (last_write_round_ != 0) begin_write();
}

void QuorumCoordinator::flush(int64_t now_ms) {
  now_ms_ = now_ms;
  check_freshness();
  const bool oldest_ended = !open_reads_.empty() && open_reads_.front().use_count() == 1;
  close_ended_reads();
  bool wanted = next_reads_ || last_write_round_ > round_;
  for (NodeIndex node = 0; node < nodes_.homes(); ++node) {
    if (!nodes_.connected(node)) continue;
    wanted = wanted || needs_another_probe(node);
    if (oldest_ended) replicas_[node].catch_up.reset();
    if (replicas_[node].catch_up.due(lags_behind(node), now_ms)) host_.catch_up_from(node);
  }
  // A state transfer sends no rounds, except for the writes just before it.
  QuorumRound& acknowledged = replicas_[nodes_.self()].acknowledged;
  if (host_.state() == ReplicaState::kTransferring && !(acknowledged < last_write_round_ && host_.covers_own_writes()))
    return;
  if (wanted) send_round();
  if (acknowledged < last_write_round_ && host_.prepare_acknowledgement()) acknowledged = round_;
}

void QuorumCoordinator::close_ended_reads() {
  for (std::shared_ptr<ReadRound>& round : open_reads_) {
    if (round.use_count() > 1) continue;
    std::string().swap(round->keys);
    last_read_.round_ = std::move(round);
  }
  std::erase(open_reads_, nullptr);
}

int64_t QuorumCoordinator::deadline_ms() const {
  if ((next_reads_ || last_write_round_ > round_) && host_.state() != ReplicaState::kTransferring) return now_ms_;
  int64_t deadline = INT64_MAX;
  for (const Replica& replica : replicas_) deadline = std::min(deadline, replica.catch_up.deadline_ms());
  return deadline;
}

bool QuorumCoordinator::needs_another_probe(NodeIndex node) const {
  const Replica& replica = replicas_[node];
  if (now_ms_ - replica.sent_ms < kReprobeMs) return false;
  if (replica.answered < replica.sent || replica.acknowledged < last_write_round_ || !reachable(node)) return true;
  return std::any_of(open_reads_.begin(), open_reads_.end(), [&](const auto& round) {
    const std::optional<ProbeReply>& reply = round->replies[node];
    // The reply that withdraws a replaced tail may be lost.
    return !reply || reply->state != ReplicaState::kComplete || awaits_raft_tail(*round, node);
  });
}

// Only track_freshness() needs the round. Precondition: `round` is an element of open_reads_.
bool QuorumCoordinator::is_background(const std::shared_ptr<ReadRound>& round) const {
  return round == freshness_.round_ && round.use_count() == 2 && !freshness_is_awaited_;
}

bool QuorumCoordinator::lags_behind(NodeIndex node) const {
  return std::any_of(open_reads_.begin(), open_reads_.end(), [&](const auto& round) {
    const std::optional<ProbeReply>& reply = round->replies[node];
    if (!reply || reply->state == ReplicaState::kTransferring || is_background(round)) return false;
    return !host_.has_applied(reply->applied) || has_raft_tail(*round);
  });
}

void QuorumCoordinator::send_round() {
  Probe probe{.incarnation = incarnation_, .round = ++round_, .applied = host_.applied()};
  if (next_reads_) {
    next_reads_->number = round_;
    next_reads_->sent_ms = now_ms_;
    next_reads_->own_raft_tail = host_.raft_tail(now_ms_);
    probe.keys = next_reads_->keys;
    open_reads_.push_back(std::exchange(next_reads_, nullptr));
  }
  const bool in_background = open_reads_.size() == 1 && is_background(open_reads_.front());
  for (NodeIndex node = 0; node < nodes_.homes(); ++node) {
    Replica& replica = replicas_[node];
    probe.for_write = replica.acknowledged < last_write_round_;
    // A replica that lacks records of the clock would fetch them, although they are on their way.
    if (in_background) probe.applied = probe.for_write ? host_.applied() : Clock();
    // Probes must not pile up for a replica that reads none.
    if (!nodes_.connected(node) || (silent(node) && now_ms_ - replica.sent_ms < kReprobeMs)) continue;
    if (replica.answered >= replica.sent) replica.waiting_since_ms = now_ms_;
    replica.sent = round_;
    replica.sent_ms = now_ms_;
    host_.send(node, probe);
  }
}

}  // namespace capstan
