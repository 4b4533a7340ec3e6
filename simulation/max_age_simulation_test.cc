// LOCAL reads with MAXAGE, in scripted situations of a simulated cluster.

#include <boost/test/unit_test.hpp>
#include <string>

#include "base/mutant.h"
#include "server/execution/reads/max_age.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(max_age_simulation_test)

namespace {

constexpr consensus::Time kSecond = 1000 * consensus::kMillisecond;
constexpr std::string_view kOld = "$3\r\nold\r\n", kNew = "$3\r\nnew\r\n";

// Three nodes, which have had the key "k" with the value "old" for a while.
struct World : SimulationObserver {
  World() {
    BOOST_REQUIRE(cluster.step_until([&] { return leader.member()->serves(); }));
    BOOST_REQUIRE(cluster.call(leader, {.commands = {{"set", "k", "old"}}}) == "+OK\r\n");
    run_for(2 * kSecond);
  }

  void run_for(consensus::Time duration) {
    for (const consensus::Time end = cluster.now() + duration; cluster.now() < end;) cluster.step();
  }
  std::string read(const SimulatedNode& node, int64_t max_age_ms) {
    Consistency consistency{{.level = Level::kLocal, .timeout_ms = 1200}};
    consistency.max_age_ms = max_age_ms;
    return cluster.call(node, {2, consistency, {{"get", "k"}}});
  }
  // The followers acknowledge a write. For four seconds only Raft's messages reach the leader, as on a congested link.
  void write_behind_the_leader() {
    for (const SimulatedNode* const node : {&follower, &third}) cluster.stall_one_way(*node, leader, 4 * kSecond);
    const Consistency quorum{{.level = Level::kEventual, .write = {Quorum::Kind::kQuorum}}};
    BOOST_REQUIRE(cluster.call(follower, {3, quorum, {{"set", "k", "new"}}}) == "+OK\r\n");
    run_for(3 * kSecond / 2);
  }

  SimulatedCluster cluster{1, {.small_limits = false, .link_delays = 0}, *this};
  SimulatedNode& leader = *cluster.homes()[0];
  SimulatedNode& follower = *cluster.homes()[1];
  SimulatedNode& third = *cluster.homes()[2];
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(a_quorum_write_counts_however_long_it_takes_to_settle, World) {
  write_behind_the_leader();
  for (const int64_t max_age_ms : {100, 2000}) {
    const std::string reply = read(leader, max_age_ms);
    BOOST_TEST((reply.starts_with("-STALE") || reply == kNew), reply);
  }
  BOOST_TEST(read(leader, 100) == kNew);
}

BOOST_FIXTURE_TEST_CASE(the_check_notices_an_assumed_settling_time, World) {
  const ActiveMutant switched_on(MaxAgeMutant::kAssumesSettlingTime);
  write_behind_the_leader();
  BOOST_TEST(read(leader, 100) == kOld);
}

BOOST_FIXTURE_TEST_CASE(an_isolated_replica_knows_its_age_without_earlier_reads, World) {
  cluster.isolate(follower);
  run_for(kSecond);
  BOOST_TEST(read(follower, 2200) == kOld);
  BOOST_TEST(read(follower, 900).starts_with("-STALE"));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
