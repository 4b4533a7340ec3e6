#include "cluster/membership/membership_planner.h"

#include <algorithm>
#include <utility>

namespace capstan::cluster {

using consensus::Configuration;
using consensus::Member;

namespace {
constexpr consensus::Time kHandOverInterval = 10'000 * consensus::kMillisecond;

enum class RaftRole : uint8_t { kAbsent, kLearner, kVoter };

// Adds the change unless it would leave no voter.
void add_change(std::vector<MembershipPlanner::Change>& changes, const Configuration& from,
                const std::vector<std::pair<Member, RaftRole>>& roles, const std::string& replaced = {}) {
  std::vector<Member> voters = from.voters();
  std::vector<Member> learners = from.learners();
  for (const auto& [member, role] : roles) {
    std::erase(voters, member);
    std::erase(learners, member);
    if (role != RaftRole::kAbsent) (role == RaftRole::kVoter ? voters : learners).push_back(member);
  }
  if (!voters.empty()) changes.push_back({Configuration(std::move(voters), std::move(learners)), replaced});
}

// nullopt: leave it as it is. An earlier leader may have been one phase ahead, and its switch must not be undone.
std::optional<bool> should_vote(const ShardPlacement& shard, std::string_view node) {
  const auto votes_in = [node](const ReplicaSet& set) { return replica_on(set, node) && replica_on(set, node)->voter; };
  if (shard.phase == MovePhase::kJoint && votes_in(shard.replicas) != votes_in(shard.next)) return std::nullopt;
  return votes_in(shard.phase == MovePhase::kSwitching ? shard.next : shard.replicas);
}

}  // namespace

std::vector<MembershipPlanner::Change> MembershipPlanner::plan(const Configuration& configuration,
                                                               const ShardPlacement& shard, DiskOf disk_of) {
  if (configuration.joint()) return {};
  std::vector<Change> changes;
  for (const Member& member : configuration.members()) {
    const PlacedReplica* const placed = shard.find(member.node);
    const Member successor{placed != nullptr ? placed->peer_id(disk_of(member.node)) : consensus::kNoPeer, member.node};
    if (placed != nullptr && (successor.id == consensus::kNoPeer || successor.id == member.id)) continue;
    std::vector roles{std::pair(member, RaftRole::kAbsent)};
    if (placed != nullptr && !configuration.is_member(successor.id)) roles.emplace_back(successor, RaftRole::kLearner);
    add_change(changes, configuration, roles, shard.expects_data_on(member.node) ? member.node : "");
    return changes;
  }
  std::vector<std::pair<Member, RaftRole>> demotions;
  bool all_promoted = true;
  for (const std::string& node : shard.participants()) {
    const Member member{shard.find(node)->peer_id(disk_of(node)), node};
    const std::optional<bool> votes = should_vote(shard, node);
    const bool needs_promotion = votes == true && !configuration.is_voter(member.id);
    all_promoted &= !needs_promotion;
    if (member.id == consensus::kNoPeer) continue;
    if (!configuration.is_member(member.id)) {
      add_change(changes, configuration, {{member, RaftRole::kLearner}});
    } else if (needs_promotion) {
      add_change(changes, configuration, {{member, RaftRole::kVoter}});
    } else if (votes == false && configuration.is_voter(member.id)) {
      demotions.emplace_back(member, RaftRole::kLearner);
    }
  }
  if (all_promoted && !demotions.empty()) add_change(changes, configuration, demotions);
  return changes;
}

void MembershipPlanner::hand_over_tried(consensus::Time now) {
  constexpr unsigned kMostDoublings = 6;
  next_hand_over_ = now + (kHandOverInterval << std::min(attempts_++, kMostDoublings));
}

void MembershipPlanner::became_leader(consensus::Time now) {
  next_hand_over_ = std::min(next_hand_over_, now + kHandOverInterval);
  attempts_ = 0;
}

}  // namespace capstan::cluster
