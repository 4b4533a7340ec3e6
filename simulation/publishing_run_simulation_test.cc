// A run with messages commits, publishes, and then releases its locks. Its home may crash in any phase.

#include <boost/test/unit_test.hpp>
#include <set>
#include <string>
#include <vector>

#include "base/random_testing.h"
#include "server/shard/transactions/participant.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "simulation/machines/simulated_cluster.h"
#include "simulation/transaction_checks.h"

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
  // Each write is followed by a message with its index.
  std::vector<CommandWords> pairs() const {
    std::vector<CommandWords> commands;
    for (size_t i = 0; i < kWrites; ++i) {
      commands.push_back({"set", key(i), "v"});
      commands.push_back({"publish", "news", std::to_string(i)});
    }
    return commands;
  }
  void send_pipeline(const SimulatedNode& node) {
    for (const CommandWords& words : pairs())
      cluster.enter(node).submit({.commands = {words}}, [](const SimulatedReply&) {});
  }
  bool has_reached(Phase phase) {
    bool found = false;
    home.process->for_each_attempt(
        [&](const TransactionAttempt& attempt) { found |= attempt.coordinator().phase() >= phase; });
    return found;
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

// Checks two properties at every step. A subscriber that has heard of a write finds it with an EVENTUAL read. And no
// STRONG read finds a write before the distant subscriber has the earlier messages.
class Watcher {
 public:
  Watcher(World& world, const SimulatedNode& near) : world_(world), near_(near) {
    BOOST_REQUIRE(world.cluster.call(near, {.client = 4, .commands = {{"subscribe", "news"}}}).starts_with('*'));
    world.cluster.enter(near).listen(4, [this](const SimulatedReply& message) {
      if (!message.connection_lost) announced_.push_back(std::stoul(array_elements(message.bytes).at(2)));
    });
  }
  // The callbacks of unanswered requests refer to this object.
  ~Watcher() {
    for (SimulatedNode& node : world_.cluster.nodes()) world_.cluster.crash(node);
  }

  void read_announced_writes() {
    for (const size_t index : std::exchange(announced_, {})) {
      const SimulatedRequest read{5, {{Level::kEventual}}, {{"exists", world_.key(index)}}};
      world_.cluster.enter(near_).submit(read, [this](const SimulatedReply& reply) {
        if (reply.bytes != ":1\r\n") violations.insert("a subscriber misses a write");
        ++reads;
      });
    }
  }
  // Each node has several readers, so that one arrives at any moment.
  void poll_later_writes(Random& random) {
    const SimulatedNode& node = world_.cluster.any_node(random);
    const uint64_t client = 10 + 8 * node.index + random.below(8);
    const size_t index = 1 + random.below(kWrites - 1);
    if (!polling_.insert(client).second) return;
    world_.cluster.enter(node).submit({client, {}, {{"exists", world_.key(index)}}},
                                      [=, this](const SimulatedReply& reply) {
                                        if (reply.bytes == ":1\r\n" && world_.heard.size() < index)
                                          violations.insert("a write passes a message");
                                        polling_.erase(client);
                                      });
  }

  std::set<std::string> violations;
  size_t reads = 0;

 private:
  World& world_;
  const SimulatedNode& near_;
  std::vector<size_t> announced_;
  std::set<uint64_t> polling_;
};

// The distant subscriber's link stalls, at times for so long that the participants ask the home.
std::set<std::string> violations_with_slow_subscriber(uint64_t seed) {
  Random random(seed);
  World world(seed, seed % 4 == 3 ? 1 : 2);
  Watcher watcher(world, world.home);
  const auto watch_until = [&](absl::FunctionRef<bool()> is_done) {
    BOOST_REQUIRE(world.cluster.step_until([&] {
      watcher.read_announced_writes();
      watcher.poll_later_writes(random);
      return is_done();
    }));
  };
  watch_until([&, end = world.cluster.now() + 10 * consensus::kMillisecond] { return world.cluster.now() >= end; });
  const bool is_transaction = seed % 4 == 2;
  if (is_transaction) {
    world.cluster.enter(world.home).submit({.commands = world.pairs()}, [](const SimulatedReply&) {});
  } else {
    world.send_pipeline(world.home);
  }
  watch_until([&] { return world.has_reached(Phase::kPreparing) || watcher.reads == kWrites; });
  const int64_t stall_ms = random.between(20, seed % 5 == 0 ? 700 : 60);
  world.cluster.stall_one_way(world.home, world.far, stall_ms * consensus::kMillisecond);
  watch_until([&] { return watcher.reads == kWrites && world.heard.size() == kWrites; });
  return watcher.violations;
}

void crash_home(uint64_t seed, uint32_t shards, Phase phase) {
  BOOST_TEST_INFO_SCOPE("seed " << seed << ", " << shards << " shards, phase " << static_cast<int>(phase));
  World world(seed, shards);
  world.send_pipeline(world.home);
  BOOST_REQUIRE(world.cluster.step_until([&] { return world.has_reached(phase); }));
  for (uint64_t steps = seed % 3; steps > 0; --steps) world.cluster.step();
  world.cluster.crash(world.home);
  const auto is_clean = [&] {
    return world.cluster.any_leader(0) != nullptr && find_transaction_remains(world.cluster).empty();
  };
  BOOST_TEST(world.cluster.step_until(is_clean), find_transaction_remains(world.cluster));
  const size_t written = world.count_writes(world.far, Level::kStrong);
  for (size_t i = 0; i < world.heard.size(); ++i) BOOST_TEST((world.heard[i] == i && i < written));
  if (phase >= Phase::kPublishing) BOOST_TEST(written > 1U);
  world.cluster.start(world.home);
  BOOST_TEST(world.count_writes(world.home, Level::kStrong) == written);
  BOOST_TEST(world.cluster.step_until(is_clean), find_transaction_remains(world.cluster));
}

}  // namespace

BOOST_AUTO_TEST_CASE(messages_follow_earlier_writes_and_precede_later_ones) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 4, .usual = 20, .deep = 400}); ++seed) {
    for (const std::string& violation : violations_with_slow_subscriber(seed))
      BOOST_ERROR("seed " << seed << ": " << violation);
  }
}

BOOST_AUTO_TEST_CASE(each_half_of_the_rule_is_needed) {
  const std::pair<TransactionMutant, const char*> cases[] = {
      {TransactionMutant::kPublishesBeforeCommits, "a subscriber misses a write"},
      {TransactionMutant::kReleasesBeforeMessages, "a write passes a message"}};
  for (const auto& [mutant, violation] : cases) {
    const ActiveMutant switched_on(mutant);
    uint64_t seed = 1;
    while (seed <= 20 && !violations_with_slow_subscriber(seed).contains(violation)) ++seed;
    BOOST_TEST(seed <= 20U, "no seed shows that " << violation);
  }
}

// The first coordinator crashes before its commit request has reached the other shard.
BOOST_AUTO_TEST_CASE(a_new_leader_publishes_after_it_has_repeated_the_commits) {
  World world(1, 2);
  Watcher watcher(world, world.far);
  world.cluster.enter(world.far).submit({.commands = world.pairs()}, [](const SimulatedReply&) {});
  BOOST_REQUIRE(world.cluster.step_until([&] { return world.has_reached(Phase::kDeciding); }));
  world.cluster.stall_one_way(world.home, *world.cluster.homes(1)[0], 1000 * consensus::kMillisecond);
  BOOST_REQUIRE(world.cluster.step_until([&] { return world.has_reached(Phase::kApplying); }));
  world.cluster.crash(world.home);
  BOOST_REQUIRE(world.heard.empty());
  BOOST_TEST(world.cluster.step_until([&] {
    watcher.read_announced_writes();
    return watcher.reads == kWrites;
  }));
  BOOST_TEST(watcher.violations.empty());
}

BOOST_AUTO_TEST_CASE(a_home_that_crashes_leaves_a_prefix_and_no_locks) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 12, .deep = 200}); ++seed) {
    const uint32_t shards = 1 + seed % 2;
    crash_home(seed, shards, Phase::kDeciding);
    crash_home(seed, shards, seed % 4 < 2 ? Phase::kPublishing : Phase::kApplying);
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
