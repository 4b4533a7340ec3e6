// A replica that lags beyond the logs in memory, in scripted situations of a simulated cluster with tiny logs.

#include <boost/test/unit_test.hpp>
#include <string>

#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(catch_up_simulation_test)

namespace {

constexpr uint64_t kLogBytes = 16 << 10;
constexpr size_t kValueBytes = 1000;

// Its data are larger than what the tests let a replica miss.
struct World : SimulationObserver {
  explicit World(uint64_t seed = 1) : cluster(seed, {.log_bytes = kLogBytes, .link_delays = 0}, *this) {
    await([&] { return leader.member()->serves(); });
    for (int i = 0; i < 40; ++i) call(leader, Level::kStrong, {"set", std::to_string(i), std::string(20'000, 'v')});
    converge();
  }

  void await(absl::FunctionRef<bool()> condition) {
    BOOST_REQUIRE_MESSAGE(cluster.step_until(condition), cluster.describe());
  }
  std::string call(const SimulatedNode& node, Level level, const CommandWords& words) {
    const uint64_t client = 1 + 2 * node.index + (level == Level::kLocal ? 1 : 0);
    std::string reply = cluster.call(node, {client, {{.level = level}}, {words}});
    BOOST_REQUIRE_MESSAGE(!reply.starts_with('-'), reply);
    return reply;
  }
  // To the Raft log and two writers' logs, which depend on each other.
  void write(int rounds) {
    for (int i = 0; i < rounds; ++i, ++written) {
      call(other, Level::kLocal, {"set", "a", std::string(kValueBytes, 'a')});
      call(leader, Level::kLocal, {"incr", "counter"});
      call(leader, Level::kStrong, {"getset", "a", std::string(kValueBytes, 'b')});
    }
  }
  static ShardStatus status(const SimulatedNode& node) { return node.process->shard().status(); }
  static std::vector<std::string> files(const SimulatedNode& node) {
    std::vector<std::string> paths = node.disk->files().paths();
    std::erase_if(paths, [](const std::string& path) { return path.find("/history/") == std::string::npos; });
    return paths;
  }
  void await_laggard() {
    await([&] {
      return is_whole(laggard.member()->recovery()) &&
             laggard.keyspace().meta().applied() == other.keyspace().meta().applied();
    });
  }
  void converge() {
    await_laggard();
    await([&] { return files(leader).empty() && files(other).empty() && files(laggard).empty(); });
    BOOST_TEST(call(laggard, Level::kLocal, {"incrby", "counter", "0"}) == ':' + std::to_string(written) + "\r\n");
  }
  void miss(int rounds) {
    cluster.crash(laggard);
    write(rounds);
  }
  static void damage(const SimulatedNode& node) {
    const std::vector<std::string> paths = files(node);
    node.disk->files().flip_bit(paths.at(paths.size() - 3), 100, 0);
  }
  uint64_t transfers() const { return laggard.member()->rebuilds().totals().transfers; }

  SimulatedCluster cluster;
  SimulatedNode& leader = *cluster.homes()[0];
  SimulatedNode& other = *cluster.homes()[1];
  SimulatedNode& laggard = *cluster.homes()[2];
  int written = 0;
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(the_logs_stay_small_and_the_replica_stays_whole, World) {
  miss(150);
  for (const SimulatedNode* const node : {&leader, &other}) {
    BOOST_TEST(status(*node).history_bytes > 200 * kValueBytes);
    BOOST_TEST((status(*node).last + 1 - status(*node).first) * kValueBytes < 2 * kLogBytes);
    BOOST_TEST(node->member()->writers().logs().bytes_above({}) < 2 * kLogBytes);
  }
  cluster.start(laggard);
  await([&] {
    return is_whole(laggard.member()->recovery());
  });  // the first batches may arrive while it replays its journal
  await([&] { return status(laggard).catch_up && status(laggard).catch_up->seconds_left; });
  await([&] {
    BOOST_REQUIRE(is_whole(laggard.member()->recovery()) &&
                  laggard.member()->writers().backlog_bytes() < 2 * kLogBytes);
    return !status(laggard).catch_up;
  });
  converge();
  BOOST_TEST(transfers() == 0U);
}

BOOST_AUTO_TEST_CASE(the_history_outlives_leaders_and_crashes) {
  for (uint64_t seed = 1; seed <= 4; ++seed) {
    World w(seed);
    w.miss(100);
    for (SimulatedNode* const node : {&w.leader, &w.other}) {
      w.cluster.crash(*node);
      w.cluster.start(*node);
      w.await([&] { return w.leader.member()->serves() && is_whole(w.other.member()->recovery()); });
      w.write(20);
    }
    for (SimulatedNode* const victim : {&w.laggard, &w.leader}) {
      w.cluster.start(w.laggard);
      w.await([&] { return World::status(w.laggard).catch_up.value_or(CatchUpProgress()).received_bytes > kLogBytes; });
      w.cluster.crash(*victim);
    }
    w.await_laggard();
    w.cluster.start(w.leader);
    w.converge();
    BOOST_TEST(w.transfers() == 0U, "seed " << seed);
  }
}

// The source keeps its connections. The other two replicas are a majority only when the laggard has caught up.
BOOST_FIXTURE_TEST_CASE(a_source_that_freezes_is_left_for_the_new_leader, World) {
  constexpr consensus::Time kSecond = 1000 * consensus::kMillisecond;
  miss(150);
  cluster.start(laggard);
  await([&] { return status(laggard).catch_up.value_or(CatchUpProgress()).received_bytes > 8 * kLogBytes; });
  cluster.mute(leader, 0, 10 * kSecond);
  for (const SimulatedNode* const node : {&other, &laggard}) cluster.stall(leader, *node, 10 * kSecond);
  await([&] { return other.member()->group().leads(); });
  const consensus::Time elected_at = cluster.now();
  await([&] { return other.member()->serves(); });
  BOOST_TEST(cluster.now() - elected_at < kSecond / 2);
  converge();
  BOOST_TEST(transfers() == 0U);
}

BOOST_AUTO_TEST_CASE(only_damage_at_all_sources_causes_a_transfer) {
  for (const bool at_both : {false, true}) {
    World w;
    w.miss(100);
    World::damage(w.leader);
    for (const std::string& path : at_both ? World::files(w.other) : std::vector<std::string>())
      BOOST_REQUIRE(w.other.disk->files().unlink(path).ok());
    w.cluster.start(w.laggard);
    w.converge();
    BOOST_TEST(w.transfers() == (at_both ? 1U : 0U));
  }
}

BOOST_FIXTURE_TEST_CASE(the_history_ends_when_a_transfer_is_cheaper, World) {
  miss(50);
  BOOST_TEST(!files(leader).empty());
  for (int i = 0; i < 150; ++i) call(leader, Level::kStrong, {"set", "a", std::string(20'000, 'v')});
  write(50);
  await([&] { return files(leader).empty() && files(other).empty(); });
  cluster.start(laggard);
  converge();
  BOOST_TEST(transfers() == 1U);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
