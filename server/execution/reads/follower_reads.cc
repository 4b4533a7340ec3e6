#include "server/execution/reads/follower_reads.h"

#include <algorithm>
#include <utility>

#include "cluster/net/words.h"
#include "server/execution/resharding/slot_gate.h"
#include "server/table/command_info.h"

namespace capstan {
namespace {

// How long reads wait for the leader's answer, beyond two round trips, and then for this replica to apply its index.
constexpr int64_t kGrantPatienceMs = 200;
constexpr int64_t kApplyPatienceMs = 20;
// A shorter timeout leaves too little time for forwarding after such a wait.
constexpr int64_t kMinFollowerTimeoutMs = 1000;
constexpr int64_t kProbeIntervalMs = 100;
// While a request is unanswered, the next one waits this long, so that it serves more reads.
constexpr int64_t kRequestDelayMs = 2;
// Without reads for this long, the follower stops tracking unsettled keys.
constexpr int64_t kIdleFollowerMs = 10'000;

}  // namespace

bool FollowerReads::can_follow(Shard& shard) const {
  return shard.clustered() && !shard.replica().leads() && shard.serves(Level::kLocal) && !gate_.guards(shard.id());
}

// The leader runs subcommands, because only it has the idle time that RESTORE has set, which OBJECT reports.
bool FollowerReads::offers_read(Shard& shard, const CommandSpec& spec, const BasicConsistency& consistency) {
  const bool names_its_keys =
      (spec.scope == Scope::kShard || spec.scope == Scope::kSplit) && has_keys(spec) && !spec.is(kReadsPatterns);
  if (!names_its_keys || spec.container != nullptr || consistency.read.is_set() || consistency.write.is_set() ||
      consistency.timeout_ms < kMinFollowerTimeoutMs) {
    return false;
  }
  if (!host_.turn.settings().follower_reads || !can_follow(shard)) return false;
  FollowedShard& followed = followed_[shard.id()];
  followed.used_ms = host_.turn.monotonic_now_ms();
  if (followed.confirmed.round != 0) return true;
  if (followed.requests.empty() && followed.used_ms >= followed.retry_ms) followed.wanted = ticket();
  return false;
}

void FollowerReads::ask_for_commit(Shard& shard) {
  if (!can_follow(shard)) return;
  FollowedShard& followed = followed_[shard.id()];
  followed.used_ms = host_.turn.monotonic_now_ms();
  if (followed.requests.empty() && followed.used_ms >= followed.retry_ms) followed.wanted = ticket();
}

FollowerReads::Verdict FollowerReads::check(Shard& shard, Ticket ticket, uint64_t client) {
  const auto found = followed_.find(shard.id());
  if (found == followed_.end() || found->second.confirmed.round == 0 || !can_follow(shard)) return {};
  FollowedShard& followed = found->second;
  if (sessions_.has_unanswered({client, shard.id()}, must_follow(RequestPath::kFromClock, {}))) return {};
  if (ticket > followed.confirmed.round) {
    followed.wanted = std::max(followed.wanted, ticket);
    return {Verdict::Kind::kWait};
  }
  return sessions_.has_applied_answered_commands(shard, client) ? verdict_at(shard, followed.confirmed) : Verdict{};
}

// Entries beyond `last` were evaluated after the grant. A transaction across shards may have locked a key before them,
// a run may still keep the locks of its writes, and the leader's time may have moved on.
FollowerReads::Verdict FollowerReads::verdict_at(Shard& shard, const ConfirmedRead& confirmed) const {
  constexpr int64_t kMaxTimeStepMs = 1000;
  const ReplicaView replica = shard.replica();
  const consensus::Index applied = replica.applied_index();
  const bool is_behind = applied < confirmed.index && !is_mutant(FollowerReadMutant::kDoesNotWaitForIndex);
  if (is_behind || !replica.tracks_unsettled_keys()) return {};
  if (applied <= confirmed.last) return {Verdict::Kind::kRun, confirmed.time_ms};
  if (replica.last_applied_transaction() > confirmed.last) return {};
  const int64_t newest_ms = replica.newest_applied_timestamp().ms();
  if (host_.turn.router().table().size() > 1 || newest_ms > confirmed.time_ms + kMaxTimeStepMs) return {};
  return {Verdict::Kind::kRun, std::max(confirmed.time_ms, newest_ms)};
}

// ---- requests

int64_t FollowedShard::request_due_ms() const {
  if (wanted <= sent_round) return INT64_MAX;
  return requests.empty() || requests.back().grant ? 0 : requests.back().sent_ms + kRequestDelayMs;
}

int64_t FollowerReads::next_request_ms() const {
  int64_t next_ms = INT64_MAX;
  for (const auto& [id, followed] : followed_) next_ms = std::min(next_ms, followed.request_due_ms());
  return next_ms;
}

void FollowerReads::send_due_requests() {
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  for (auto& [id, followed] : followed_) {
    if (followed.request_due_ms() > now_ms) continue;
    Shard* const shard = shards_.find(id);
    const std::optional<unsigned> leader =
        shard != nullptr && can_follow(*shard) ? shards_.leader_elsewhere(id) : std::nullopt;
    if (!leader) {
      fall_back(followed);
      continue;
    }
    followed.sent_round = next_round_++;
    const int64_t patience_ms = kGrantPatienceMs + 2 * shard->replica().raft().round_trip() / consensus::kMillisecond;
    followed.requests.push_back({followed.sent_round, *leader, now_ms, now_ms + patience_ms});
    ReadIndexMessage{.round = followed.sent_round}.encode(id, host_.peers.to_peer(*leader));
  }
}

Result<> FollowerReads::on_commit(Shard& shard, std::span<const std::string_view> words) const {
  WordReader in(words);
  const auto term = in.number<consensus::Term>();
  const auto index = in.number<consensus::Index>();
  if (!in.ok()) return Error{ErrorCode::kInvalid, "malformed commit message"};
  if (can_follow(shard) && !is_mutant(LocalReadMutant::kIgnoresCommits)) shard.control().hear_commit(term, index);
  return {};
}

void FollowerReads::on_answer(unsigned node, Shard& shard, ReadIndexMessage answer) {
  const auto found = followed_.find(shard.id());
  if (found == followed_.end()) return;
  FollowedShard& followed = found->second;
  const auto request = std::ranges::find(followed.requests, answer.round, &ReadIndexRequest::round);
  if (request == followed.requests.end() || request->node != node) return;
  if (answer.kind != ReadIndexMessage::Kind::kGrant || !can_follow(shard)) return fall_back(followed);
  shard.control().hear_commit(answer.grant.term, answer.grant.clock[shard.log()]);
  request->grant = std::move(answer.grant);
  request->deadline_ms = host_.turn.monotonic_now_ms() + kApplyPatienceMs;
  confirm_applied(shard, followed);
}

// A request also serves the tickets of all earlier ones.
void FollowerReads::confirm_applied(Shard& shard, FollowedShard& followed) {
  for (auto request = followed.requests.rbegin(); request != followed.requests.rend(); ++request) {
    if (!request->grant) continue;
    const ReadGrant& grant = *request->grant;
    if (!shard.clocks().has_applied(grant.clock) && !is_mutant(FollowerReadMutant::kDoesNotWaitForIndex)) continue;
    shard.control().track_unsettled_keys(true);
    if (grant.settled) shard.control().note_settled(grant.clock);
    if (is_mutant(FollowerReadMutant::kShowsUnsettledWrites))
      shard.control().note_settled(shard.clocks().visible_at(Level::kLocal));
    followed.confirmed = {request->round, grant.clock[shard.log()], grant.last, grant.time_ms};
    followed.requests.erase(followed.requests.begin(), request.base());
    ++changes_;
    return;
  }
}

void FollowerReads::fall_back(FollowedShard& followed) {
  followed.requests.clear();
  followed.confirmed = {};
  followed.wanted = 0;
  followed.retry_ms = host_.turn.monotonic_now_ms() + kProbeIntervalMs;
  ++changes_;
}

void FollowerReads::advance_all() {
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  for (auto entry = followed_.begin(); entry != followed_.end();) {
    auto& [id, followed] = *entry;
    Shard* const shard = shards_.find(id);
    if (shard == nullptr || !can_follow(*shard) || now_ms - followed.used_ms > kIdleFollowerMs) {
      if (shard != nullptr && shard->replica().exists()) shard->control().track_unsettled_keys(false);
      entry = followed_.erase(entry);
      ++changes_;
      continue;
    }
    confirm_applied(*shard, followed);
    if (!followed.requests.empty()) {
      const ReadIndexRequest& oldest = followed.requests.front();
      if (now_ms > oldest.deadline_ms || shards_.leader_elsewhere(id) != oldest.node) fall_back(followed);
    }
    ++entry;
  }
}

}  // namespace capstan
