// Keys whose TTL passes during a cut between two sites. Each key gets a random type and a random pair of actions, and
// must end as docs/conflicts.md says.

#include <boost/test/unit_test.hpp>
#include <string>

#include "base/mutant.h"
#include "base/random_testing.h"
#include "server/shard/eviction/renewal_guard.h"
#include "server/testing/simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(renewal_simulation_test)

namespace {

enum class East : uint8_t {
  kIdle,
  kRenewsFirst,
  kDeletesLiveKey,
  kDeletesExpiredKey,
  kReadsAtStrong,
  kAddsField,
  kCount
};
enum class West : uint8_t { kIdle, kRenews, kCreatesAnew, kCount };

struct Session {
  std::string key;
  bool is_hash = false;
  Level level = Level::kLocal;
  East east = East::kIdle;
  West west = West::kIdle;

  CommandWords write(const std::string& value) const {
    return is_hash ? CommandWords{"hset", key, value, "v"} : CommandWords{"set", key, value};
  }
  CommandWords read() const { return {is_hash ? "hkeys" : "get", key}; }
  std::string expected() const {
    const bool is_renewed = west == West::kRenews && east <= East::kRenewsFirst && level != Level::kStrong;
    if (!is_renewed && west != West::kCreatesAnew) return is_hash ? "*0\r\n" : "$-1\r\n";
    return std::string(is_hash ? "*1\r\n" : "") + (is_renewed ? "$3\r\nold\r\n" : "$3\r\nnew\r\n");
  }
};

struct CutSites : SimulationObserver {
  static SimulatedCluster::Options options(const std::string& last_zone, const std::string& leader_zone) {
    SimulatedCluster::Options options{.nodes = 5, .replicas = 5, .log_bytes = 1 << 20, .link_delays = 0};
    options.zones = {"east", "east", "east", "east", last_zone};
    options.failure_detection = 0;
    options.cluster_lines = {"leader-zone " + leader_zone};
    return options;
  }
  explicit CutSites(uint64_t seed, const std::string& last_zone = "west", const std::string& leader_zone = "east")
      : random(seed), cluster(seed, options(last_zone, leader_zone), *this) {
    run_ms(5000);
  }

  void run_ms(int ms) {
    for (int i = 0; i < 2 * ms; ++i) cluster.step();
  }
  std::string call(const SimulatedNode& node, const CommandWords& words, Level level = Level::kLocal) {
    std::string reply = cluster.call(node, {level == Level::kStrong ? 1U : 2U, {{.level = level}}, {words}});
    BOOST_REQUIRE_MESSAGE(!reply.starts_with('-'), reply);
    return reply;
  }
  void log_in() {
    for (int i = 0; i < 80; ++i) {
      Session& each = sessions.emplace_back(Session{std::to_string(i), random.chance(0.5)});
      each.level = random.chance(0.15) ? Level::kStrong : Level::kLocal;
      if (random.chance(0.6)) each.east = static_cast<East>(random.below(static_cast<unsigned>(East::kCount)));
      each.west = static_cast<West>(random.below(static_cast<unsigned>(West::kCount)));
      each.is_hash |= each.east == East::kAddsField;
      const SimulatedNode& node = random.chance(0.5) ? east : west;
      call(node, each.write("old"), each.level);
      call(node, {"expire", each.key, "8"}, each.level);
    }
    run_ms(1500);
  }
  void change_leader() {
    for (SimulatedNode& node : cluster.nodes()) {
      if (node.member()->serves()) cluster.mute(node, 0, 2000 * consensus::kMillisecond);
    }
    run_ms(3000);
  }
  // Returns the number of keys that end wrong.
  size_t run() {
    if (random.chance(0.5)) {  // the link has just flapped
      cluster.isolate(west);
      run_ms(600);
      cluster.heal();
    }
    log_in();
    cluster.isolate(west);
    for (const Session& each : sessions) {
      if (each.east == East::kRenewsFirst && each.level != Level::kStrong) call(east, {"expire", each.key, "7"});
    }
    run_ms(10);
    for (const Session& each : sessions) {
      if (each.west == West::kRenews) call(west, {"expire", each.key, "1000"});
      if (each.east == East::kDeletesLiveKey) call(east, {"del", each.key});
      if (each.east == East::kAddsField) call(east, each.write("more"));
    }
    run_ms(10'000);
    if (random.chance(0.5)) change_leader();
    for (const Session& each : sessions) {
      BOOST_REQUIRE(call(east, {"exists", each.key}) == ":0\r\n");
      if (each.east == East::kDeletesExpiredKey) call(east, {"del", each.key});
      if (each.east == East::kReadsAtStrong) call(east, each.read(), Level::kStrong);
      if (each.west == West::kCreatesAnew) call(west, each.write("new"));
    }
    cluster.heal();
    run_ms(8000);
    size_t wrong = 0;
    uint64_t live = 0;
    for (const Session& each : sessions) {
      live += call(east, {"exists", each.key}) == ":1\r\n" ? 1 : 0;
      wrong += call(east, each.read()) != each.expected() || call(west, each.read()) != each.expected() ? 1 : 0;
    }
    BOOST_TEST(east.keyspace().slots().keys(0) == live);
    return wrong;
  }

  Random random;
  SimulatedCluster cluster;
  SimulatedNode& east = cluster.nodes()[0];
  SimulatedNode& west = cluster.nodes()[4];
  std::vector<Session> sessions;
};

}  // namespace

BOOST_AUTO_TEST_CASE(a_renewal_beats_the_expiry_and_loses_to_a_deletion) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 6, .deep = 60}); ++seed)
    BOOST_TEST(CutSites(seed).run() == 0U, "seed " << seed);
}

BOOST_AUTO_TEST_CASE(a_new_leader_spares_the_keys_that_expired_during_its_election) {
  CutSites sites(1, "west", "west");
  BOOST_REQUIRE(sites.cluster.step_until([&] { return sites.west.member()->serves(); }));
  sites.call(sites.west, {"hset", "key", "field", "value"});
  sites.call(sites.west, {"pexpire", "key", "100"});
  sites.run_ms(20);
  sites.cluster.isolate(sites.west);
  BOOST_REQUIRE(sites.call(sites.west, {"expire", "key", "1000"}) == ":1\r\n");
  sites.run_ms(8000);
  sites.cluster.heal();
  sites.run_ms(5000);
  BOOST_TEST(sites.call(sites.east, {"exists", "key"}) == ":1\r\n");
}

BOOST_AUTO_TEST_CASE(both_rules_are_needed) {
  for (const RenewalMutant mutant : {RenewalMutant::kSparesNothing, RenewalMutant::kSparesUnseenElements}) {
    const ActiveMutant scope(mutant);
    BOOST_TEST(CutSites(1).run() > 0U);
  }
}

BOOST_AUTO_TEST_CASE(keys_are_spared_only_for_another_site_and_for_a_day) {
  for (const std::string zone : {"east", "west"}) {
    CutSites sites(1, zone);
    sites.log_in();
    sites.cluster.isolate(sites.west);
    sites.run_ms(10'000);
    BOOST_TEST((sites.east.keyspace().slots().keys(0) > 0) == (zone == "west"));
    for (SimulatedNode& node : sites.cluster.nodes()) node.wall_offset_ms = RenewalGuard::kLongestMs;
    sites.run_ms(2000);
    BOOST_TEST(sites.east.keyspace().slots().keys(0) == 0U);
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
