// A run with messages hides its writes until the subscribers have the messages, and its home may crash in any phase.
// These are scripted situations of a simulated cluster.

#include <boost/test/unit_test.hpp>
#include <string>
#include <vector>

#include "base/random_testing.h"
#include "server/shard/transactions/participant.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "server/testing/simulation/machines/simulated_cluster.h"
#include "server/testing/simulation/transaction_checks.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(publishing_run_simulation_test)

namespace {

using Phase = Coordinator::Phase;
constexpr size_t kWrites = 24;

SimulatedCluster::Options with_shards(uint32_t shards) {
  SimulatedCluster::Options options{.small_limits = false, .link_delays = 0};
  options.settings.shards = shards;
  return options;
}

// Three nodes, and one or two shards. `home` leads shard 0. `far` leads none, and has a subscriber.
struct World : SimulationObserver {
  World(uint64_t seed, uint32_t shards) : cluster(seed, with_shards(shards), *this) {
    for (ShardId shard = 0; shard < shards; ++shard)
      BOOST_REQUIRE(cluster.step_until([&] { return cluster.homes(shard)[0]->member(shard)->serves(); }));
    run_for(50);
    BOOST_REQUIRE(cluster.call(far, {.client = 2, .commands = {{"subscribe", "news"}}}).starts_with('*'));
    cluster.enter(far).listen(2, [this](const SimulatedReply& message) {
      if (!message.connection_lost) heard.push_back(std::stoul(array_elements(message.bytes).at(2)));
    });
  }

  void run_for(int64_t milliseconds) {
    for (const auto end = cluster.now() + milliseconds * consensus::kMillisecond; cluster.now() < end;) cluster.step();
  }
  std::string key(size_t index) const {
    return cluster.keys(static_cast<ShardId>(index % cluster.shards())).key("key" + std::to_string(index));
  }
  // Each write is followed by a message with its index. The home's prepare record fills a Raft message, so its decision
  // travels in another one.
  void send_pipeline() {
    for (size_t i = 0; i < kWrites; ++i) {
      for (const CommandWords& words :
           {CommandWords{"set", key(i), std::string(8000, 'v')}, CommandWords{"publish", "news", std::to_string(i)}})
        cluster.enter(home).submit({.commands = {words}}, [](const SimulatedReply&) {});
    }
  }
  bool has_reached(Phase phase) {
    bool found = false;
    home.process->for_each_attempt([&](const TransactionAttempt& attempt) {
      found |= attempt.coordinator().header().returns_events && attempt.coordinator().phase() >= phase;
    });
    return found;
  }
  bool has_prepared_home_without_decision() {
    const SimulatedNode* const leader = cluster.any_leader(0);
    if (leader == nullptr) return false;
    BranchTable& table = leader->process->shard(0).participant().table();
    return std::ranges::any_of(table.branches(), [&](const auto& each) {
      return each.second.state == Branch::State::kPrepared && !table.decisions().contains(each.first);
    });
  }
  // Checks that they are a prefix.
  size_t count_writes(const SimulatedNode& node, Level level) {
    size_t count = 0;
    for (size_t i = 0; i < kWrites; ++i) {
      const std::string reply = cluster.call(node, {3, {{level}}, {{"exists", key(i)}}});
      BOOST_REQUIRE_MESSAGE(reply.starts_with(':'), reply);
      if (reply == ":1\r\n") BOOST_TEST(count++ == i);
    }
    return count;
  }

  std::vector<size_t> heard;
  SimulatedCluster cluster;
  SimulatedNode& home = *cluster.homes(0)[0];
  SimulatedNode& far = *std::ranges::find_if(cluster.nodes(), [this](const SimulatedNode& node) {
    return &node != &home && &node != cluster.homes(cluster.shards() - 1)[0];
  });
};

// The wait is long enough for the participants to ask the home.
bool writes_wait_for_messages(uint32_t shards) {
  World world(1, shards);
  world.cluster.stall_one_way(world.home, world.far, 700 * consensus::kMillisecond);
  world.send_pipeline();
  world.run_for(500);
  BOOST_REQUIRE(world.heard.empty());
  const size_t shown = world.count_writes(world.home, Level::kLocal);
  BOOST_REQUIRE(world.cluster.step_until([&] { return world.heard.size() == kWrites; }));
  BOOST_TEST(world.count_writes(world.far, Level::kStrong) == kWrites);
  return shown == 1;
}

// Returns whether only the first of the home's two records has survived.
bool crash_home(uint64_t seed, uint32_t shards, Phase phase) {
  BOOST_TEST_INFO_SCOPE("seed " << seed << ", " << shards << " shards, phase " << static_cast<int>(phase));
  World world(seed, shards);
  world.send_pipeline();
  BOOST_REQUIRE(world.cluster.step_until([&] { return world.has_reached(phase); }));
  for (uint64_t steps = seed % 3; steps > 0; --steps) world.cluster.step();
  world.cluster.crash(world.home);
  bool lacks_decision = false;
  const auto is_clean = [&] {
    lacks_decision |= world.has_prepared_home_without_decision();
    return world.cluster.any_leader(0) != nullptr && find_transaction_remains(world.cluster).empty();
  };
  BOOST_TEST(world.cluster.step_until(is_clean), find_transaction_remains(world.cluster));
  const size_t written = world.count_writes(world.far, Level::kStrong);
  for (size_t i = 0; i < world.heard.size(); ++i) BOOST_TEST((world.heard[i] == i && i < written));
  if (phase >= Phase::kPublishing) BOOST_TEST(written > 1U);
  world.cluster.start(world.home);
  BOOST_TEST(world.count_writes(world.home, Level::kStrong) == written);
  BOOST_TEST(world.cluster.step_until(is_clean), find_transaction_remains(world.cluster));
  return lacks_decision;
}

}  // namespace

BOOST_AUTO_TEST_CASE(later_writes_stay_hidden_until_the_subscribers_have_the_messages) {
  for (const uint32_t shards : {1, 2}) {
    BOOST_TEST(writes_wait_for_messages(shards));
    const ActiveMutant switched_on(TransactionMutant::kCommitsBeforeMessages);
    BOOST_TEST(!writes_wait_for_messages(shards), "the mutant is not caught");
  }
}

BOOST_AUTO_TEST_CASE(a_home_that_crashes_leaves_a_prefix_and_no_locks) {
  size_t lost_decisions = 0;
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 12, .deep = 200}); ++seed) {
    const uint32_t shards = 1 + seed % 2;
    lost_decisions += crash_home(seed, shards, Phase::kDeciding) ? 1 : 0;
    crash_home(seed, shards, seed % 4 < 2 ? Phase::kPublishing : Phase::kCommitting);
  }
  BOOST_TEST((kSanitized || lost_decisions > 0), "no crash fell between the prepare and the decision");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
