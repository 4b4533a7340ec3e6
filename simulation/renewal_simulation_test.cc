// Keys whose TTL passes during a cut between two sites. Each key gets a random type and a random pair of actions, and
// must end as docs/reference/conflicts.md says.

#include <absl/strings/str_split.h>

#include <boost/test/unit_test.hpp>
#include <string>

#include "base/mutant.h"
#include "base/random_testing.h"
#include "server/shard/eviction/renewal_guard.h"
#include "server/table/expired_removal.h"
#include "simulation/machines/simulated_cluster.h"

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
      if (node.process && node.member()->serves()) cluster.mute(node, 0, 2000 * consensus::kMillisecond);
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

// A command line has no key; with_key() inserts it after the name.
struct RemovalsOfType {
  std::vector<std::string> setup;
  std::string read;
  std::vector<std::string> commands;
};

CommandWords with_key(const std::string& line, const std::string& key) {
  CommandWords words = absl::StrSplit(line, ' ');
  words.insert(words.begin() + 1, key);
  return words;
}

// Among the commands are renewals and failing conditions.
const RemovalsOfType kRemovals[] = {
    {{"set v"},
     "get",
     {"getdel", "getex pxat 1", "getex ex 900", "getex persist", "delex ifeq v", "delex ifeq w", "delifeq v",
      "delifeq w", "expire 0", "pexpire -1 xx", "expireat 1 lt", "expire 0 nx", "expire 0 gt", "expire 900",
      "persist"}},
    {{"hset a 1 b 2 c 3"},
     "hmget a b c",
     {"hdel a", "hdel a b c", "hdel x", "hgetdel fields 1 b", "hexpire 0 fields 1 c", "hexpire 0 xx fields 1 c",
      "hexpire 900 fields 1 a", "hgetex pxat 1 fields 1 a", "hgetex ex 900 fields 1 b"}},
    {{"sadd a b c"}, "smismember a b c", {"srem a", "srem b c", "srem x"}},
    {{"zadd 1 a 2 b 3 c"},
     "zrange 0 -1",
     {"zrem a", "zremrangebyscore 2 2", "zremrangebyrank 0 0", "zremrangebylex - +"}},
    {{"rpush a b a c"}, "lrange 0 -1", {"lrem 1 a", "ltrim 1 -1", "ltrim 1 0"}},
    {{"xadd 1-1 f v", "xadd 2-1 f v", "xadd 3-1 f v"}, "xrange - +", {"xdel 2-1", "xdel 3-1", "xtrim maxlen 1"}},
    {{R"(json.set $ {"a":{"x":1,"y":2},"b":[1,2],"c":3})"},
     "json.get",
     {"json.del $.c", "json.del $.a.x", "json.forget $.b[0]", "json.del"}},
};

// The cut-off site runs random removals on keys that have expired there, and on live twins. The other site has renewed
// the keys. Returns the commands after which a key and its twin differ.
std::string removals_that_differ(uint64_t seed) {
  CutSites sites(seed);
  std::vector<std::pair<const RemovalsOfType*, std::string>> keys;  // each is named after its first command
  for (const RemovalsOfType& type : kRemovals) {
    for (const std::string& command : type.commands) keys.emplace_back(&type, command);
  }
  for (const auto& [type, key] : keys) {
    for (const std::string& name : {key, "twin " + key}) {
      for (const std::string& line : type->setup) sites.call(sites.east, with_key(line, name), Level::kStrong);
      sites.call(sites.east, {"expire", name, name == key ? "15" : "900"}, Level::kStrong);
    }
  }
  sites.run_ms(500);
  sites.cluster.isolate(sites.west);
  for (const auto& [type, key] : keys) BOOST_REQUIRE(sites.call(sites.east, {"expire", key, "900"}) == ":1\r\n");
  sites.run_ms(15'000);
  for (const auto& [type, key] : keys) {
    std::vector<std::string> lines{key};
    // A live key without a TTL or with new deadlines would meet other conditions.
    const bool renews = key.find("persist") != std::string::npos || key.find("900") != std::string::npos;
    if (seed > 1 && !renews) lines.push_back(type->commands[sites.random.below(type->commands.size())]);
    for (const std::string& line : lines) {
      BOOST_TEST(sites.call(sites.west, with_key(line, key)) == sites.call(sites.west, with_key(line, "missing")),
                 line);
      BOOST_TEST(sites.call(sites.west, {"exists", key}) == ":0\r\n", line);
      sites.call(sites.west, with_key(line, "twin " + key));
    }
  }
  sites.cluster.heal();
  sites.run_ms(3000);
  std::string wrong;
  for (const auto& [type, key] : keys) {
    for (const SimulatedNode* const node : {&sites.east, &sites.west}) {
      if (sites.call(*node, with_key(type->read, key)) != sites.call(*node, with_key(type->read, "twin " + key)))
        wrong += key + "; ";
    }
  }
  return wrong;
}

// Returns whether the east removes its expired keys after the west has announced its stop.
bool expires_after_stop(bool returns_and_is_cut_off) {
  CutSites sites(1);
  sites.log_in();
  sites.cluster.interrupt(sites.west).shard().control().announce_stop();
  sites.run_ms(100);
  sites.cluster.crash(sites.west);
  if (returns_and_is_cut_off) {
    sites.cluster.start(sites.west);
    sites.run_ms(1000);
    sites.cluster.isolate(sites.west);
  }
  sites.change_leader();
  sites.run_ms(7000);
  return sites.east.keyspace().slots().keys(0) == 0;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_removal_from_an_expired_key_holds_after_a_renewal) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 3, .deep = 30}); ++seed)
    BOOST_TEST(removals_that_differ(seed) == "");
  const ActiveMutant mutant(ExpiredRemovalMutant::kRemovesNothing);
  BOOST_TEST(removals_that_differ(1) != "");
}

BOOST_AUTO_TEST_CASE(a_pop_of_an_expired_key_loses_no_element_and_an_expired_field_can_be_deleted) {
  CutSites sites(1);
  sites.call(sites.east, {"rpush", "queue", "job"});
  sites.call(sites.east, {"expire", "queue", "3"});
  sites.call(sites.east, {"hsetex", "hash", "ex", "3", "fields", "2", "a", "1", "b", "2"});
  sites.run_ms(500);
  sites.cluster.isolate(sites.west);
  sites.call(sites.east, {"persist", "queue"});
  sites.call(sites.east, {"hpersist", "hash", "fields", "2", "a", "b"});
  sites.run_ms(3000);
  BOOST_TEST(sites.call(sites.west, {"lpop", "queue"}) == "$-1\r\n");
  BOOST_TEST(sites.call(sites.west, {"hdel", "hash", "a"}) == ":0\r\n");
  sites.call(sites.west, {"hexpire", "hash", "0", "gt", "fields", "1", "b"});
  sites.cluster.heal();
  sites.run_ms(3000);
  BOOST_TEST(sites.call(sites.west, {"llen", "queue"}) == ":1\r\n");
  BOOST_TEST(sites.call(sites.east, {"hkeys", "hash"}) == "*1\r\n$1\r\nb\r\n");
}

BOOST_AUTO_TEST_CASE(a_site_delays_no_expiry_from_its_announced_stop_until_it_returns) {
  BOOST_TEST(expires_after_stop(false));
  BOOST_TEST(!expires_after_stop(true));
  const ActiveMutant mutant(RenewalMutant::kIgnoresStops);
  BOOST_TEST(!expires_after_stop(false));
}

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
    for (SimulatedNode& node : sites.cluster.nodes()) node.wall_offset_ms = int64_t{24} * 3600 * 1000;
    sites.run_ms(2000);
    BOOST_TEST(sites.east.keyspace().slots().keys(0) == 0U);
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
