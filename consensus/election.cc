// How leaders are found: elections with pre-vote (thesis §3.4, §3.6, §9.6), and the promises on which leases rest
// (thesis §6.4.1; architecture.md, "Consensus").
//
// An election takes a sync at the candidate and then one at the voters, and no timeout limits these. A replica whose
// term or vote is not durable yet neither campaigns nor grants pre-votes. So a new term begins only when a majority has
// finished its part in the current one, and until then the candidate counts late votes.
#include <algorithm>

#include "base/check.h"
#include "consensus/group.h"
#include "consensus/mutant.h"

namespace capstan::consensus {
namespace {

// Once a leader's process is known to be gone, nobody waits for a timeout: only for promises, and, so that two do not
// share the votes, for those voters whose turn comes before. The promises of the others end a heartbeat earlier or
// later, so it may take a second try; further ones come more and more slowly.
constexpr Time kLostTurn = 8 * kMillisecond;
constexpr Time kLostJitter = 3 * kMillisecond;
constexpr Time kLostRetry = 10 * kMillisecond;
constexpr unsigned kLostAttempts = 5;
// The configured timeouts cover a LAN. The upper limit bounds the effect of a wrong measurement.
constexpr Time kLanRoundTrip = 3 * kMillisecond;
constexpr Time kLongestRoundTrip = 1000 * kMillisecond;

}  // namespace

void Group::set_round_trip(Time round_trip) {
  round_trip_ = round_trip <= kLanRoundTrip ? 0 : std::min(round_trip, kLongestRoundTrip);
}

void Group::draw_election_time() {
  const Time usual = random_.between(election_timeout_min(), election_timeout_max());
  const bool hasty = lost_leader_ != kNoPeer && lost_attempts_ < kLostAttempts;
  if (!hasty) {
    election_at_ = now_ + usual + (follows_connected() ? options_.stall_timeout : 0);
    return;
  }
  const Time pause = lost_attempts_ == 0 ? 0 : (kLostRetry << (lost_attempts_ - 1)) + 3 * round_trip_;
  election_at_ = std::max(now_, promise_until_) + pause + own_turn();
}

// Of those who may replace a lost leader.
Time Group::own_turn() {
  Time before = 0;
  for (const Member& member : configuration().members()) {
    if (member.id < options_.self && member.id != lost_leader_ && configuration().is_voter(member.id)) ++before;
  }
  return before * (kLostTurn + 2 * round_trip_) + random_.between(0, kLostJitter);
}

void Group::become_follower(Term term, PeerId leader) {
  CHECK(term >= hard_state_.term);
  if (term > hard_state_.term) {
    hard_state_ = {term, kNoPeer};
    held_.clear();  // promises of an older term
  }
  role_ = Role::kFollower;
  leader_ = leader;
  votes_.clear();
  peers_.clear();
  sent_.clear();
  transfer_to_ = kNoPeer;
  // Whoever leads has what is committed (thesis §3.6.3). Of more the log must first be shown to be the leader's.
  verified_ = commit_;
  round_received_ = 0;
  ordered_received_ = 0;
  acknowledged_ = 0;
  acknowledgement_due_ = false;
  question_ = 0;
  sent_after_ = INT64_MIN;
  told_commit_ = 0;
  draw_election_time();
}

// Also one that is no voter any more, as long as it does not know that to be committed: it may have the only copy of
// what those who are need (thesis §4.2.2). And a learner that a candidate has asked in vain, because its log is
// shorter: who counts on the learner's vote cannot win without it. Their own votes do not count.
bool Group::may_campaign() const {
  const PeerId self = options_.self;
  const bool votes = configuration().is_voter(self) || log_.configuration_at(commit_).is_voter(self);
  const bool syncs = !hard_state_is_durable() && !mutant(Mutant::kCampaignWhileSyncing);
  return willing_ && !rebuilding_ && !syncs && (votes || asked_in_vain_);
}

void Group::tick_follower() {
  if (now_ < election_at_) return;
  if (!may_campaign()) {
    leader_ = kNoPeer;  // it has been silent for too long, also for who may not take its place
    return draw_election_time();
  }
  // It would have to refuse itself.
  if (now_ < promise_until_) {
    election_at_ = promise_until_ + own_turn();
    return;
  }
  campaign();
}

// Asks whether an election could be won. Neither the term nor the vote changes, here or at those who are asked.
void Group::campaign() {
  role_ = Role::kPreCandidate;
  leader_ = kNoPeer;
  pre_votes_ = {options_.self};
  if (mutant(Mutant::kLateVotesAreLost)) votes_.clear();
  ++lost_attempts_;
  draw_election_time();
  for (Message& request : vote_requests(MessageKind::kPreVote)) {
    request.term = term() + 1;
    outbox_.push_back(std::move(request));
  }
  count_pre_votes();
}

// One for every other voter.
std::vector<Message> Group::vote_requests(MessageKind kind) const {
  std::vector<Message> requests;
  for (const Member& member : configuration().members()) {
    if (member.id == options_.self || !configuration().is_voter(member.id)) continue;
    Message& request = requests.emplace_back(message(kind, member.id));
    request.previous = log_.last();
    request.previous_term = log_.last_term();
  }
  return requests;
}

void Group::ask_for_votes(bool transfer) {
  if (!transfer) ++unplanned_elections_;
  hard_state_ = {term() + 1, options_.self};
  held_.clear();
  role_ = Role::kCandidate;
  leader_ = kNoPeer;
  votes_.clear();
  verified_ = commit_;  // it was the log of an older term's leader
  draw_election_time();
  for (Message& request : vote_requests(MessageKind::kVote)) {
    request.transfer = transfer;
    promise(std::move(request));
  }
}

void Group::count_pre_votes() {
  if (configuration().has_majority([&](PeerId peer) { return pre_votes_.contains(peer); })) ask_for_votes(false);
}

void Group::count_votes() {
  if (configuration().has_majority([&](PeerId peer) { return votes_.contains(peer); })) become_leader();
}

// The vote, or the requests for votes, leave only now, so the election timeout starts again.
void Group::on_hard_state_durable() {
  draw_election_time();
  if (role_ != Role::kCandidate) return;
  votes_.insert(options_.self);
  count_votes();
}

void Group::become_leader() {
  CHECK(role_ != Role::kFollower && led_term_ < term());
  role_ = Role::kLeader;
  leader_ = options_.self;
  led_term_ = term();
  lost_leader_ = kNoPeer;
  gated_ = false;
  votes_.clear();
  peers_.clear();
  sent_.clear();
  round_ = 0;
  round_wanted_ = true;
  next_heartbeat_ = silent_since_ = now_;
  check_at_ = now_ + options_.heartbeat;
  failed_successor_ = kNoPeer;
  failed_hand_overs_ = 0;
  next_hand_over_ = 0;
  needs_rebuild_ = false;
  commit_news_at_ = 0;
  timed_index_ = 0;
  commit_time_ = INT64_MAX;
  lease_over_ = false;
  transfer_to_ = kNoPeer;
  term_start_ = log_.last() + 1;
  adopt_configuration();
  consider_yielding();
  begin_term();
}

void Group::begin_term() {
  if (term_begun() || transfer_to_ != kNoPeer || yields() || !host_.reserve_empty_record()) return;
  append_own(host_.empty_record(term_start_), {});
}

// --- voting

// Whether the promise to a leader forbids to vote. Not a word of the request counts then, its term neither, or else a
// replica that was cut off could end a lease.
bool Group::bound_by_promise(const Message& request) const {
  if (request.kind == MessageKind::kVote && request.transfer) return false;  // the leader's own wish, its lease is over
  // Whoever leads, or follows a leader that is there, is not disturbed, lease or no lease (thesis §4.2.3).
  const Time since = now_ - election_timeout_min();
  if (leads()) return now_ < lease_end() || majority_heard_since(since);
  if (now_ < promise_until_ && !mutant(Mutant::kVoteBeforeLeaseEnd)) return true;
  const bool beyond_lease = options_.lease == 0 || options_.stall_timeout > 0;
  // A leader that asks for votes does not lead any more, and says so before anybody notices.
  return beyond_lease && request.kind == MessageKind::kPreVote && request.from != leader_ && follows_connected() &&
         std::max(heard_at_, excused_at_) >= since - options_.stall_timeout;
}

// Thesis §3.6.1. The base counts where everything was cut.
bool Group::up_to_date(const Message& request) const {
  if (mutant(Mutant::kVoteForShorterLog)) return true;
  if (request.previous_term != log_.last_term()) return request.previous_term > log_.last_term();
  return request.previous >= log_.last();
}

// Anybody may ask, also one that is no member by the own log: whoever was made a voter may know it before this replica
// does, and this replica may be a voter without knowing.
void Group::on_vote_request(const Message& request) {
  const bool real = request.kind == MessageKind::kVote;
  const bool bound = bound_by_promise(request);
  if (!bound && real && request.term > term()) become_follower(request.term, kNoPeer);
  Message reply = message(real ? MessageKind::kVoteReply : MessageKind::kPreVoteReply, request.from);
  const bool free = real ? request.term == term() && !leads() &&
                               (hard_state_.voted_for == kNoPeer || hard_state_.voted_for == request.from ||
                                mutant(Mutant::kVoteTwice))
                         : request.term > term() && (hard_state_is_durable() || mutant(Mutant::kPreVoteWhileSyncing));
  const bool behind = !up_to_date(request);
  asked_in_vain_ = asked_in_vain_ || (!bound && behind);
  reply.rejected = bound || !free || behind;
  if (reply.rejected) {
    outbox_.push_back(std::move(reply));
  } else if (real) {
    if (role_ == Role::kPreCandidate) become_follower(term(), kNoPeer);  // it must not depose its own choice
    hard_state_.voted_for = request.from;
    ++lost_attempts_;
    draw_election_time();
    promise(std::move(reply));
  } else {
    reply.term = request.term;
    outbox_.push_back(std::move(reply));
  }
}

void Group::on_vote_reply(const Message& reply) {
  if (reply.rejected) return;
  if (reply.kind == MessageKind::kPreVoteReply) {
    if (role_ != Role::kPreCandidate || reply.term != term() + 1) return;
    pre_votes_.insert(reply.from);
    count_pre_votes();
  } else if (reply.term == term() && (role_ == Role::kCandidate || votes_.contains(options_.self))) {
    votes_.insert(reply.from);
    count_votes();
  }
}

void Group::on_timeout_now(const Message& request) {
  if (role_ == Role::kFollower && request.from == leader_ && may_campaign()) ask_for_votes(true);
}

}  // namespace capstan::consensus
