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

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::consensus
