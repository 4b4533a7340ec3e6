#include "cluster/membership_planner.h"

#include <algorithm>
#include <utility>

namespace capstan::cluster {

using consensus::Configuration;
using consensus::Member;
using consensus::PeerId;

namespace {
constexpr consensus::Time kHandOverInterval = 10'000 * consensus::kMillisecond;
}  // namespace

std::vector<MembershipPlanner::Change> MembershipPlanner::plan(const Configuration& configuration,
                                                               std::span<const std::string> nodes,
                                                               std::span<const PeerId> lives) {
  if (configuration.joint()) return {};
  const auto life_of = [&](const std::string& node) {
    const auto found = std::find(nodes.begin(), nodes.end(), node);
    return found == nodes.end() ? consensus::kNoPeer : lives[static_cast<size_t>(found - nodes.begin())];
  };
  std::vector<Change> changes;
  for (const Member& member : configuration.members()) {
    const Member successor{life_of(member.node), member.node};
    if (successor.id == consensus::kNoPeer || successor.id == member.id) continue;
    std::vector<Member> voters = configuration.voters();
    std::vector<Member> learners = configuration.learners();
    std::erase(voters, member);
    std::erase(learners, member);
    if (!configuration.is_member(successor.id)) learners.push_back(successor);
    if (!voters.empty()) changes.push_back({Configuration(std::move(voters), std::move(learners)), member.node});
    return changes;
  }
  for (const Member& learner : configuration.learners()) {
    // Who voted in an earlier life may still be among the learners: only who is there votes.
    if (life_of(learner.node) != learner.id) continue;
    std::vector<Member> voters = configuration.voters();
    std::vector<Member> learners = configuration.learners();
    voters.push_back(learner);
    std::erase(learners, learner);
    changes.push_back({Configuration(std::move(voters), std::move(learners)), {}});
  }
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
