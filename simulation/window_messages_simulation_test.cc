// Fuzzes the `window` messages (reply_window.h). Their numbers steer queues and turns, so a running node takes them.

#include <boost/test/unit_test.hpp>
#include <string>
#include <vector>

#include "base/random_testing.h"
#include "server/execution/executor.h"
#include "server/execution/replies/reply_window.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(window_messages_simulation_test)

namespace {

constexpr uint64_t kWindowReaders = 4;

std::vector<std::string> random_window_message(Random& random) {
  const std::vector<std::string> kinds{"sent", "received", "holders", "full", "turn", "pause", "resume", "", "other"};
  const std::vector<std::string> odd_numbers{
      "", "-1", "x", "4294967296", "18446744073709551615", "18446744073709551616"};
  std::vector<std::string> words{std::string(kWindowMessage), "1", "0", kinds[random.below(kinds.size())]};
  for (uint64_t count = random.chance(0.9) ? 1 : random.below(3); count > 0; --count) {
    const uint64_t number = random.chance(0.5) ? random.below(2 * kWindowReaders) : random.next() >> random.below(64);
    words.push_back(random.chance(0.2) ? odd_numbers[random.below(odd_numbers.size())] : std::to_string(number));
  }
  return words;
}

void read_beside_random_window_messages(uint64_t seed) {
  Random random(seed);
  SimulationObserver observer;
  SimulatedCluster cluster(seed, {.small_limits = false}, observer);
  SimulatedNode& leader = *cluster.homes()[0];
  SimulatedNode& follower = *cluster.homes()[1];
  BOOST_REQUIRE(cluster.step_until([&] { return leader.member() != nullptr && leader.member()->serves(); }));
  const std::string value(300'000, 'v');
  const std::string expected = "$300000\r\n" + value + "\r\n";
  BOOST_REQUIRE(cluster.call(leader, {.commands = {{"set", "k", value}}}) == "+OK\r\n");

  // GETSET is forwarded, so its reply passes the window.
  std::vector<uint64_t> idle;
  for (uint64_t client = 1; client <= kWindowReaders; ++client) idle.push_back(client);
  for (int step = 0; step < 300; ++step) {
    for (const uint64_t client : std::exchange(idle, {})) {
      cluster.enter(follower).submit({.client = client, .commands = {{"getset", "k", value}}},
                                     [&, client](const SimulatedReply& reply) {
                                       BOOST_REQUIRE(reply.bytes == expected || reply.bytes.starts_with('-'));
                                       idle.push_back(client);
                                     });
    }
    const bool to_leader = random.chance(0.7);
    const std::vector<std::string> message = random_window_message(random);
    const std::vector<std::string_view> words(message.begin(), message.end());
    Executor& receiver = *cluster.interrupt(to_leader ? leader : follower).executors()[0];
    const Result<> taken = receiver.on_replica_message((to_leader ? follower : leader).index, 0, words);
    BOOST_REQUIRE(taken.ok() || taken.error().code == ErrorCode::kInvalid);
    cluster.step();
  }

  // A new link forgets what the old one has said.
  cluster.isolate(follower);
  BOOST_REQUIRE(cluster.step_until([&] { return !leader.process->links().connected(follower.name); }));
  cluster.heal();
  BOOST_REQUIRE_MESSAGE(cluster.step_until([&] { return idle.size() == kWindowReaders; }), "seed " << seed);
  for (uint64_t client = 1; client <= kWindowReaders; ++client) {
    const std::string reply = cluster.call(follower, {.client = client, .commands = {{"getset", "k", value}}});
    BOOST_REQUIRE_MESSAGE(reply == expected, "seed " << seed << ": " << reply.substr(0, 100));
  }
}

}  // namespace

BOOST_AUTO_TEST_CASE(no_window_message_breaks_a_node_or_outlasts_its_link) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 4, .deep = 60}); ++seed)
    read_beside_random_window_messages(seed);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
