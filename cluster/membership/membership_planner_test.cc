#include "cluster/membership/membership_planner.h"

#include <boost/test/unit_test.hpp>

namespace capstan::cluster {

BOOST_AUTO_TEST_SUITE(membership_planner_test)

namespace {

using consensus::Configuration;

std::vector<MembershipPlanner::Change> plan(const Configuration& configuration,
                                            const std::vector<consensus::PeerId>& lives,
                                            const ShardPlacement& shard = {.replicas = {{"a"}, {"b"}, {"c"}}}) {
  return MembershipPlanner::plan(configuration, shard,
                                 [&](std::string_view node) { return lives[static_cast<size_t>(node[0] - 'a')]; });
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_new_disk_becomes_a_learner_and_then_a_voter) {
  const Configuration founders({{1, "a"}, {2, "b"}, {3, "c"}});
  BOOST_TEST(plan(founders, {1, 2, consensus::kNoPeer}).empty());
  const auto replace = plan(founders, {1, 2, 9});
  BOOST_REQUIRE_EQUAL(replace.size(), 1U);
  const Configuration& learning = replace[0].target;
  BOOST_TEST(replace[0].replaced == "c");
  BOOST_TEST((!learning.is_member(3) && learning.is_member(9) && !learning.is_voter(9)));
  BOOST_TEST(plan(founders.joint_with(learning), {1, 2, 9}).empty());
  BOOST_TEST(plan(learning, {1, 2, consensus::kNoPeer}).empty());
  const auto promote = plan(learning, {1, 2, 9});
  BOOST_REQUIRE_EQUAL(promote.size(), 1U);
  BOOST_TEST((promote[0].replaced.empty() && promote[0].target.is_voter(9)));
}

BOOST_AUTO_TEST_CASE(a_move_promotes_before_it_demotes_and_is_never_undone) {
  ShardPlacement shard{.replicas = {{"a"}}, .next = {{"b"}}, .phase = MovePhase::kCopying};
  const Configuration learning = plan(Configuration({{1, "a"}}), {1, 2}, shard).at(0).target;
  BOOST_TEST((learning.is_member(2) && plan(learning, {1, 2}, shard).empty()));
  shard.phase = MovePhase::kSwitching;
  BOOST_TEST(plan(learning, {1, consensus::kNoPeer}, shard).empty());
  const Configuration both = plan(learning, {1, 2}, shard).at(0).target;
  const Configuration switched = plan(both, {1, 2}, shard).at(0).target;
  BOOST_TEST((both.voters().size() == 2 && switched.is_member(1) && !switched.is_voter(1)));
  shard.phase = MovePhase::kJoint;
  BOOST_TEST(plan(switched, {1, 2}, shard).empty());
  BOOST_TEST(!plan(switched, {1, 2}, {.replicas = {{"b"}}}).at(0).target.is_member(1));
}

BOOST_AUTO_TEST_CASE(hand_overs_back_off_until_the_next_term) {
  constexpr consensus::Time kSecond = 1000 * consensus::kMillisecond;
  MembershipPlanner planner;
  planner.hand_over_tried(0);
  BOOST_TEST((!planner.may_hand_over(9 * kSecond) && planner.may_hand_over(10 * kSecond)));
  planner.hand_over_tried(10 * kSecond);
  BOOST_TEST(!planner.may_hand_over(29 * kSecond));
  planner.became_leader(11 * kSecond);
  BOOST_TEST(planner.may_hand_over(21 * kSecond));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::cluster
