// What a weak write with W above 1 sees, and how long it takes (docs/internals/model.md, "Writes on stale data").

#include <boost/test/unit_test.hpp>
#include <optional>
#include <string>

#include "base/mutant.h"
#include "base/random_testing.h"
#include "server/execution/admission.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(quorum_write_simulation_test)

namespace {

constexpr consensus::Time kMs = consensus::kMillisecond;
constexpr consensus::Time kOneWay = 10 * kMs;
const Consistency kEventual{{.level = Level::kEventual}};

std::string integer_reply(int64_t number) { return ":" + std::to_string(number) + "\r\n"; }

// Three replicas at equal distances. A fourth node has no replica.
struct World : SimulationObserver {
  static SimulatedCluster::Options options(uint32_t shards, unsigned nodes) {
    SimulatedCluster::Options options{.nodes = nodes, .small_limits = false, .link_delays = 0, .fixed_delay = kOneWay};
    options.settings.shards = shards;
    return options;
  }
  explicit World(uint32_t shards = 1, unsigned nodes = 3, uint64_t seed = 1)
      : cluster(seed, options(shards, nodes), *this) {
    for (ShardId shard = 0; shard < shards; ++shard) {
      BOOST_REQUIRE(cluster.step_until([&] { return cluster.homes(shard)[0]->member(shard)->serves(); }));
      const SimulatedRequest first{9, kEventual, {{"set", cluster.keys(shard).key("first"), "1"}}};
      BOOST_REQUIRE(cluster.step_until([&] { return cluster.call(follower, first) == "+OK\r\n"; }));
    }
    run_for(400 * kMs);
  }

  void run_for(consensus::Time duration) {
    for (const consensus::Time end = cluster.now() + duration; cluster.now() < end;) cluster.step();
  }
  std::string strong(CommandWords words) { return cluster.call(leader, {1, {}, {std::move(words)}}); }
  std::string eventual(const SimulatedNode& node, CommandWords words) {
    return cluster.call(node, {2 + node.index, kEventual, {std::move(words)}});
  }
  // The follower hears nothing of Raft for so long, and misses a STRONG SET.
  void set_without_follower(consensus::Time silence) {
    cluster.mute(follower, 0, 60'000 * kMs);
    run_for(silence);
    BOOST_REQUIRE(strong({"set", "k", "10"}) == "+OK\r\n");
    cluster.mute(follower, 0, 0);
  }
  // Sends a pipeline to the follower.
  int64_t round_trips(const Consistency& consistency, const std::vector<CommandWords>& commands) {
    const consensus::Time begin = cluster.now();
    size_t answered = 0;
    for (const CommandWords& words : commands) {
      cluster.enter(follower).submit({8, consistency, {words}}, [&answered](const SimulatedReply& reply) {
        BOOST_TEST(!reply.failed(), reply.bytes);
        ++answered;
      });
    }
    BOOST_REQUIRE(cluster.step_until([&] { return answered == commands.size(); }));
    return (cluster.now() - begin) / (2 * kOneWay);
  }

  SimulatedCluster cluster;
  SimulatedNode& leader = *cluster.homes()[0];
  SimulatedNode& follower = *cluster.homes()[1];
  SimulatedNode& third = *cluster.homes()[2];
};

// One command follows the reply to the other, at a random level and node. Returns the first reply that differs from
// that of a single server.
std::string first_wrong_reply(uint64_t seed) {
  World world(1, 4, seed);
  Random random(seed);
  std::optional<int64_t> value;
  for (int64_t step = 1; step <= 40; ++step) {
    const std::string number = std::to_string(100 * step);
    const std::vector<CommandWords> commands = {
        {"set", "k", number}, {"incr", "k"}, {"del", "k"}, {"setnx", "k", number}, {"expire", "k", "1000"}};
    const CommandWords& words = commands[random.below(commands.size())];
    std::string expected = integer_reply(value.has_value() != (words[0] == "setnx") ? 1 : 0);
    if (words[0] == "set") expected = "+OK\r\n";
    if (words[0] == "set" || (words[0] == "setnx" && !value)) value = 100 * step;
    if (words[0] == "incr") expected = integer_reply(*(value = value.value_or(0) + 1));
    if (words[0] == "del") value.reset();
    const std::string reply =
        random.chance(0.5) ? world.strong(words) : world.eventual(world.cluster.any_node(random), words);
    if (reply != expected) return "step " + std::to_string(step) + ": " + words[0] + " answers " + reply;
  }
  return "";
}

}  // namespace

BOOST_AUTO_TEST_CASE(commands_in_turn_answer_like_one_server) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 3, .deep = 100}); ++seed)
    BOOST_TEST(first_wrong_reply(seed) == "", "seed " << seed << ", " << first_wrong_reply(seed));
  const ActiveMutant switched_on(QuorumWriteMutant::kIgnoresHeldEntries);
  uint64_t seed = 1;
  while (seed <= 10 && first_wrong_reply(seed).empty()) ++seed;
  BOOST_TEST(seed <= 10U, "the mutant is not caught");
}

BOOST_AUTO_TEST_CASE(a_removal_sees_a_write_that_its_replica_has_not_received) {
  for (const QuorumWriteMutant mutant : {QuorumWriteMutant::kNone, QuorumWriteMutant::kReadsNothing}) {
    const ActiveMutant switched_on(mutant);
    World world;
    world.set_without_follower(0);
    BOOST_TEST(world.eventual(world.follower, {"del", "k"}) == integer_reply(mutant == QuorumWriteMutant::kNone));
  }
}

BOOST_AUTO_TEST_CASE(an_increment_reads_a_quorum_at_a_replica_that_knows_that_it_lags) {
  for (const QuorumWriteMutant mutant : {QuorumWriteMutant::kNone, QuorumWriteMutant::kIgnoresLag}) {
    const ActiveMutant switched_on(mutant);
    World world;
    world.set_without_follower(2 * world.follower.member()->group().election_timeout_min());
    const int64_t expected = mutant == QuorumWriteMutant::kNone ? 11 : 1;
    BOOST_TEST(world.eventual(world.follower, {"incr", "k"}) == integer_reply(expected));
  }
}

BOOST_AUTO_TEST_CASE(a_write_that_cannot_meet_w_has_no_effect) {
  for (const QuorumWriteMutant mutant : {QuorumWriteMutant::kNone, QuorumWriteMutant::kRunsWithoutQuorum}) {
    const ActiveMutant switched_on(mutant);
    World world;
    world.cluster.isolate(world.follower);
    world.run_for(100 * kMs);
    const bool is_refused = mutant == QuorumWriteMutant::kNone;
    const std::string reply = world.eventual(world.follower, {"incr", "k"});
    BOOST_TEST(reply.starts_with(is_refused ? "-NOREPLICAS 1 of 2" : "-UNCERTAIN 1 of 2"), reply);
    BOOST_TEST(world.cluster.call(world.follower, {7, {{Level::kLocal}}, {{"exists", "k"}}}) ==
               integer_reply(!is_refused));
  }
}

BOOST_FIXTURE_TEST_CASE(only_removals_and_tests_take_a_second_round_trip, World) {
  const Consistency alone{{.level = Level::kEventual, .write = {Quorum::Kind::kNumber, 1}}};
  const Consistency with_read{{.level = Level::kEventual, .read = {Quorum::Kind::kAll}}};
  BOOST_TEST(round_trips(kEventual, {{"set", "k", "1", "ex", "100"}}) == 1);
  BOOST_TEST(round_trips(with_read, {{"incr", "k"}}) == 2);
  BOOST_TEST(round_trips(kEventual, {{"del", "k"}}) == 2);
  BOOST_TEST(round_trips(alone, {{"del", "k"}}) == 0);
  BOOST_TEST(round_trips(kEventual, std::vector<CommandWords>(50, {"del", "k"})) == 2);
}

BOOST_FIXTURE_TEST_CASE(an_undecided_entry_delays_only_its_key_and_only_once, World) {
  cluster.mute(third, 0, 60'000 * kMs);
  const consensus::Index last = leader.member()->group().log().last();
  cluster.enter(leader).submit({1, {}, {{"set", "k", "10"}}}, [](const SimulatedReply&) {});
  BOOST_REQUIRE(cluster.step_until([&] { return follower.member()->group().log().last() > last; }));
  cluster.mute(follower, 0, 60'000 * kMs);
  BOOST_TEST(round_trips(kEventual, {{"incr", "other"}}) == 1);
  const int64_t waited = round_trips(kEventual, {{"incr", "k"}});
  BOOST_TEST((waited >= 45 && waited <= 60), waited);
  run_for(1200 * kMs);  // the follower no longer hears its leader, so it also reads a quorum once
  round_trips(kEventual, {{"incr", "k"}});
  BOOST_TEST(round_trips(kEventual, {{"incr", "k"}}) <= 2);
}

// Writes to different shards go one by one, but each shard is read only once.
BOOST_AUTO_TEST_CASE(a_pipeline_across_shards_shares_its_reads) {
  World world(2);
  std::vector<CommandWords> assignments;
  std::vector<CommandWords> removals;
  for (ShardId i = 0; i < 20; ++i) {
    const std::string key = world.cluster.keys(i % 2).key("k" + std::to_string(i));
    assignments.push_back({"set", key, "1"});
    removals.push_back({"del", key});
  }
  const int64_t without_reads = world.round_trips(kEventual, assignments);
  BOOST_TEST(world.round_trips(kEventual, removals) <= without_reads + 4);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
