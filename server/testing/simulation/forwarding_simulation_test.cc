// Forwarded commands whose answers are lost, in scripted situations of a simulated cluster.

#include <boost/test/unit_test.hpp>
#include <string>
#include <vector>

#include "base/mutant.h"
#include "server/testing/simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(forwarding_simulation_test)

namespace {

// The list `q` has one element. The leader runs and commits a follower's pipeline, and crashes before its answers
// arrive. Returns the replies.
std::vector<std::string> replies_after_failover(const std::vector<CommandWords>& pipeline) {
  SimulatedCluster::Options options{.small_limits = false, .link_delays = 0};
  options.settings.follower_reads = false;
  SimulationObserver observer;
  SimulatedCluster cluster(1, options, observer);
  BOOST_REQUIRE(cluster.step_until([&] { return cluster.any_leader() != nullptr; }));
  SimulatedNode& leader = *cluster.any_leader();
  const SimulatedNode& follower = cluster.nodes()[(leader.index + 1) % 3];
  BOOST_REQUIRE(cluster.call(follower, {.commands = {{"rpush", "q", "job"}}}) == ":1\r\n");

  const consensus::Index write = leader.member()->group().log().last() + 1;
  cluster.stall_one_way(leader, follower, 60'000 * consensus::kMillisecond);
  std::vector<std::string> replies;
  for (const CommandWords& command : pipeline) {
    cluster.enter(follower).submit({.commands = {command}},
                                   [&replies](const SimulatedReply& reply) { replies.push_back(reply.bytes); });
  }
  BOOST_REQUIRE(cluster.step_until([&] { return leader.member()->applied() >= write; }));
  cluster.crash(leader);
  BOOST_REQUIRE(cluster.step_until([&] { return replies.size() == pipeline.size(); }));
  return replies;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_read_is_not_repeated_after_a_later_write) {
  const std::vector<CommandWords> pipeline{{"lrange", "q", "0", "-1"}, {"del", "q"}};
  const std::vector<std::string> replies = replies_after_failover(pipeline);
  // After TRYAGAIN some clients would repeat the whole pipeline, and with it the write.
  BOOST_TEST(replies[0].starts_with("-UNCERTAIN a later write of this pipeline may take effect, although this command "
                                    "failed"),
             replies[0]);
  BOOST_TEST(replies[1].starts_with("-UNCERTAIN"), replies[1]);
  const ActiveMutant switched_on(ForwarderMutant::kRepeatsOvertakenReads);
  BOOST_TEST(replies_after_failover(pipeline)[0] == "*0\r\n", "the mutant is not caught");
}

BOOST_AUTO_TEST_CASE(a_read_is_repeated_after_an_earlier_write) {
  BOOST_TEST(replies_after_failover({{"rpush", "q", "next"}, {"llen", "q"}})[1] == ":2\r\n");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
