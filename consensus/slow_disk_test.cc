// What a group does when a replica's disk stalls.
#include <boost/test/unit_test.hpp>

#include "consensus/testing/group_testing.h"

namespace capstan::consensus {

BOOST_AUTO_TEST_SUITE(slow_disk_test)

struct LedByFirst : TestGroups {
  LedByFirst() : TestGroups(3) { elect(1); }
};

// hashicorp/raft#503: heartbeats alone would keep it in office for ever.
BOOST_AUTO_TEST_CASE(a_leader_whose_disk_stalls_gives_up_its_term) {
  LedByFirst groups;
  groups.node(1).disk_works = false;
  groups.put(1, "x");
  groups.run_for(Options().disk_stall + 20 * kMillisecond);
  BOOST_TEST(!groups[1].leads());
  BOOST_REQUIRE(groups.run_until([&] { return groups.leader() == 2 || groups.leader() == 3; }));
  const PeerId leader = groups.leader();
  groups.run_for(1000 * kMillisecond);
  BOOST_TEST(groups.leader() == leader, "and does not want it back while its disk stalls");
  const Index index = groups.put(leader, "y");
  BOOST_TEST(groups[leader].commit() == index);
}

BOOST_AUTO_TEST_CASE(a_long_command_counts_against_the_disk_only_the_second_time) {
  LedByFirst groups;
  groups.run_for(5 * Options().heartbeat);
  groups.node(1).disk_works = false;
  groups.put(1, "x");
  for (const bool leads : {true, false}) {
    groups.now += 2 * Options().disk_stall;
    groups.run_for(3 * Options().heartbeat);
    BOOST_TEST(groups[1].leads() == leads);
  }
}

BOOST_AUTO_TEST_CASE(a_leader_with_nothing_to_write_does_not_notice) {
  LedByFirst groups;
  groups.run_for(5 * Options().heartbeat);
  groups.node(1).disk_works = false;
  groups.run_for(3 * Options().disk_stall);
  BOOST_TEST(groups[1].leads());
}

BOOST_AUTO_TEST_CASE(followers_whose_disks_stall_keep_following) {
  LedByFirst groups;
  groups.node(2).disk_works = false;
  for (int i = 0; i < 20; ++i) {
    groups.put(1, "x");
    groups.run_for(100 * kMillisecond);
  }
  BOOST_TEST(groups.leader() == 1u);
  BOOST_TEST(groups[1].commit() == groups[1].log().last());
}

BOOST_AUTO_TEST_CASE(an_election_takes_one_term_however_long_the_syncs_take) {
  LedByFirst groups;
  const Term term = groups[1].term();
  groups.crash(1);
  groups.node(2).disk_works = groups.node(3).disk_works = false;
  for (int syncs = 0; syncs < 2; ++syncs) {
    groups.run_for(5000 * kMillisecond);
    BOOST_TEST(groups.leader() == kNoPeer);
    for (const PeerId peer : {2, 3}) groups.sync(peer);
  }
  groups.settle();
  BOOST_REQUIRE(groups.leader() != kNoPeer);
  BOOST_TEST(groups[groups.leader()].term() == term + 1);
}

BOOST_AUTO_TEST_CASE(a_voter_forgets_its_own_pre_votes) {
  TestGroups groups(3);
  groups.add(2, {0, 0, configuration_of({1, 2, 3})}, {}, {5, kNoPeer});
  groups.campaign(2);
  BOOST_REQUIRE(groups.grants(2, {.kind = MessageKind::kVote, .from = 3, .to = 2, .term = 5, .entries = {}}));
  groups.give(2, {.kind = MessageKind::kPreVoteReply, .from = 1, .to = 2, .term = 6, .entries = {}});
  BOOST_TEST(groups[2].term() == 5u);
}

// The leader's disk and those of both followers hang, until a test syncs them.
struct AllStalled : LedByFirst {
  AllStalled() {
    node(1).host.probes = true;
    for (const PeerId peer : peers()) node(peer).disk_works = false;
  }
  bool hands_over_after_syncs() {
    run_for(5000 * kMillisecond);
    BOOST_REQUIRE(leader() == 1u);
    for (const PeerId peer : peers()) node(peer).disk_works = true;
    for (const PeerId peer : peers()) sync(peer);
    settle();
    return leader() != 1;
  }
};

BOOST_AUTO_TEST_CASE(only_a_necessary_handover_waits_for_slow_disks) {
  for (const Group::Handover handover : {Group::Handover::kOptional, Group::Handover::kNecessary}) {
    AllStalled groups;
    BOOST_REQUIRE(groups[1].transfer(2, groups.now, handover).ok());
    BOOST_TEST(groups.hands_over_after_syncs() == (handover == Group::Handover::kNecessary));
  }
}

BOOST_AUTO_TEST_CASE(a_leader_does_not_pause_while_all_disks_are_slow) {
  AllStalled groups;
  for (int ms = 1; ms <= 6000; ++ms) {
    if (ms % 100 == 1) groups.put(1, "x");
    groups.run_for(kMillisecond);
    BOOST_REQUIRE(groups[1].transferring_to() == kNoPeer);
    if (ms % 2000 != 0) continue;
    for (const PeerId peer : groups.peers()) groups.sync(peer);
  }
}

BOOST_AUTO_TEST_CASE(failed_attempts_do_not_delay_a_leader_that_must_go) {
  LedByFirst groups;
  for (const PeerId peer : {2, 3}) groups[peer].set_willing(false, groups.now);
  groups[1].set_disk_is_slow(true);
  groups.run_for(6000 * kMillisecond);
  groups[2].set_willing(true, groups.now);
  groups[1].set_willing(false, groups.now);
  BOOST_TEST(groups.run_until([&] { return groups.leader() == 2; }));
}

BOOST_AUTO_TEST_CASE(the_successor_is_a_follower_with_a_quick_disk) {
  for (const PeerId quick : {2, 3}) {
    AllStalled groups;
    groups.node(1).disk_works = groups.node(quick).disk_works = true;
    groups[1].set_willing(false, groups.now);
    groups.settle();
    BOOST_TEST(groups.leader() == quick);
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::consensus
