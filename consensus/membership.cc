// Changes of the group's members by joint consensus (thesis §4.3) and hand-over of leadership (thesis §3.10).
#include <algorithm>
#include <tuple>
#include <utility>

#include "base/check.h"
#include "consensus/group.h"
#include "consensus/mutant.h"

namespace capstan::consensus {
namespace {

// The longest that a handover waits for syncs: for one of five seconds that is running, and for the next.
constexpr Time kLongestSyncWait = 12'000 * kMillisecond;
// A leader with a slow disk hands over to replicas whose disks are so many times faster, even if these are slow too.
constexpr Time kFasterDiskFactor = 16;
// A new leader that yields waits so long for a successor to catch up, and then so many election timeouts for it to
// campaign. The request may queue behind the backlog.
constexpr Time kLongestYield = 30'000 * kMillisecond;
constexpr Time kYieldTimeouts = 8;

}  // namespace

// A leader sends to the members of the latest configuration in its log, committed or not.
void Group::adopt_configuration() {
  if (!leads()) return;
  absl::btree_map<PeerId, Progress> peers;
  for (const Member& member : configuration().members()) {
    if (member.id == options_.self) continue;
    const auto known = peers_.find(member.id);
    const Progress::Window window{options_.max_message_bytes, options_.max_bytes_in_flight};
    peers.emplace(member.id, known != peers_.end() ? known->second : Progress(window, log_.last() + 1, now_));
  }
  peers_ = std::move(peers);
}

Result<> Group::change_members(const Configuration& target, Time now) {
  take_time(now);
  const auto refused = [](std::string_view why) { return Error{ErrorCode::kInvalid, std::string(why)}; };
  if (!leads()) return refused("not the leader");
  if (transfer_to_ != kNoPeer) return refused("leadership is being handed over");
  // github.com/brpc/braft/issues/182: before an entry of its own term is committed a change could be lost behind
  // another that is not known yet.
  if (commit_ < term_start_) return refused("the leader is new");
  if (configuration().joint() || log_.configuration_index() > commit_) return refused("another change is under way");
  if (target.joint() || target.voters().empty()) return refused("the new members are no configuration");
  for (const Member& voter : target.voters()) {
    if (voter.id == options_.self || configuration().is_voter(voter.id)) continue;
    const Progress* const learner = progress(voter.id);
    if (learner == nullptr) return refused(voter.node + " has to be a learner first");
    if (learner->match() + options_.max_promotion_lag < commit_) return refused(voter.node + " has not caught up");
  }
  if (!host_.reserve_empty_record()) return refused("the disk is full");
  const bool same_voters = target.voters() == configuration().voters();
  append_own(host_.empty_record(log_.last() + 1), (same_voters ? target : configuration().joint_with(target)).encode());
  check_invariants();
  return {};
}

void Group::force_sole_voter(const std::string& node, Time now) {
  take_time(now);
  const Configuration alone({{options_.self, node}});
  if (configuration() == alone) return;
  become_follower(term() + 1, kNoPeer);
  needs_rebuild_ = false;
  append_own(host_.empty_record(log_.last() + 1), alone.encode());
  check_invariants();
}

// After the commit index moved: the next step of a change.
void Group::drive_configuration() {
  if (log_.configuration_index() > commit_ || !term_begun()) return;
  if (configuration().joint()) {
    append_own(host_.empty_record(log_.last() + 1), configuration().left().encode());
  }
}

// Of those who can lead and are there, the one that has most.
PeerId Group::best_successor() const {
  const Time since = now_ - election_timeout_min();
  PeerId best = kNoPeer;
  std::tuple<bool, bool, Index> highest;  // not the one that was asked in vain, if there is another
  for (const auto& [peer, progress] : peers_) {
    const std::tuple rank(peer != failed_successor_, host_.ready_to_lead(peer), progress.match());
    const bool able = configuration().is_voter(peer) && progress.state() != Progress::State::kRebuild;
    if (!able || progress.heard_at() < since || (best != kNoPeer && rank <= highest)) continue;
    best = peer;
    highest = rank;
  }
  return best;
}

// The leader is no voter any more (thesis §4.2.2), or does not want to lead.
bool Group::must_hand_over() const {
  return !willing_ || (!configuration().is_voter(options_.self) && log_.configuration_index() <= commit_);
}

// A handover needs a successor with the whole log, so it would be too late once the first entry waits for its context.
// The delay costs little, because that context spreads meanwhile, and the entry could not commit before some voter has
// the whole log either. The successor may be unable to win, so a replica yields again only after a later entry has
// committed.
void Group::consider_yielding() {
  yields_until_ = 0;
  if (commit_ < yielded_term_start_ || !host_.should_yield()) return;
  yielded_term_start_ = term_start_;
  yields_until_ = now_ + kLongestYield;
}

// An optional handover needs commits that are at least this quick.
Time Group::quick_commit_time() const { return std::max(election_timeout_max(), disk_delay() / kFasterDiskFactor); }

// Even a handover that fails pauses the shard, so a leader with a slow disk tries it only if commits are quick.
bool Group::should_hand_over() const {
  if (must_hand_over() || yields()) return true;
  if (!disk_is_slow_ && disk_delay() <= options_.disk_stall) return false;
  return std::max(commit_time_, timed_index_ == 0 ? 0 : now_ - timed_since_) < quick_commit_time();
}

Result<> Group::transfer(PeerId to, Time now, Handover handover) {
  take_time(now);
  const auto refused = [](std::string_view why) { return Error{ErrorCode::kInvalid, std::string(why)}; };
  if (!leads()) return refused("not the leader");
  if (to == options_.self) return refused("it leads already");
  if (!configuration().is_voter(to)) return refused("only a voter can lead");
  if (transfer_to_ != kNoPeer) return refused("leadership is being handed over already");
  begin_transfer(to, handover);
  drive_transfer();
  return {};
}

// The shard has no leader while the successor and a majority sync their votes. So a handover begins with an empty entry
// that the same disks have to sync. If they are slow, the handover times out while this replica still leads.
void Group::begin_transfer(PeerId to, std::optional<Handover> request) {
  if (to == kNoPeer) return;
  if (term_begun() && !mutant(Mutant::kHandoverWithoutProbe)) {
    if (const std::optional<std::string> probe = host_.probe_record(log_.last() + 1)) append_own(*probe, {});
  }
  transfer_to_ = to;
  transfer_request_ = request;
  transfer_since_ = now_;
  transfer_asked_ = false;
}

bool Group::transfer_is_necessary() const { return transfer_request_ == Handover::kNecessary || must_hand_over(); }

// The leader's own copy counts only in a necessary handover. Otherwise its disk may be the one that hangs.
bool Group::handover_awaits_syncs() const {
  if (transfer_to_ == kNoPeer || commit_ == log_.last()) return false;
  return configuration().has_majority([&](PeerId peer) {
    const Progress* const follower = progress(peer);
    if (follower == nullptr) return peer == options_.self && transfer_is_necessary();
    return follower->has_received(log_.last()) && follower->heard_at() >= now_ - election_timeout_min();
  });
}

bool Group::transfer_is_overdue() const {
  const Time waited = now_ - transfer_since_;
  if (waited < election_timeout_max()) return false;
  if (!handover_awaits_syncs() || mutant(Mutant::kHandoverNeverWaits)) return true;
  return waited >= kLongestSyncWait || (!transfer_is_necessary() && waited >= quick_commit_time());
}

// Another successor is tried at once. But perhaps nobody can take over, because all disks are full or slow. The leader
// then serves between its attempts, for longer and longer.
void Group::abandon_transfer() {
  failed_successor_ = std::exchange(transfer_to_, kNoPeer);
  if (transfer_request_ || yields()) return;
  next_hand_over_ = now_ + election_timeout_max() * ((1 << std::min(failed_hand_overs_++, 6u)) - 1);
}

// Nothing is proposed meanwhile, so the successor catches up. The lease ends before the successor is asked, and with it
// for the rest of the term: a vote that was asked for in its course may be granted at any later time.
void Group::drive_transfer() {
  if (!leads()) return;
  if (transfer_to_ == kNoPeer && now_ >= next_hand_over_ && should_hand_over()) begin_transfer(best_successor(), {});
  if (transfer_to_ == kNoPeer) return;
  // With all of the log committed, nobody who waits for it is left without an answer.
  const bool may_ask = !transfer_asked_ && (commit_ == log_.last() || !term_begun());
  if (may_ask && !transfer_request_) {
    if (const PeerId best = best_successor(); best != kNoPeer) transfer_to_ = best;
  }
  const Progress* const successor = progress(transfer_to_);
  if (successor != nullptr && may_ask && successor->match() == log_.last()) {
    transfer_asked_ = lease_over_ = true;
    transfer_since_ = now_;  // an entry that is proposed during the election would defeat the successor
    yields_until_ = std::min(yields_until_, now_ + kYieldTimeouts * election_timeout_max());
    outbox_.push_back(message(MessageKind::kTimeoutNow, transfer_to_));
  } else if (successor == nullptr || transfer_is_overdue()) {
    abandon_transfer();
  }
}

}  // namespace capstan::consensus
