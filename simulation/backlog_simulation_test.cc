// Weak writes that are faster than the links or the other nodes (docs/internals/model.md, "Backlogs"). No LOCAL write
// waits, and a STRONG command waits only for the writes that it may see.

#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <map>
#include <string>
#include <vector>

#include "base/mutant.h"
#include "base/random_testing.h"
#include "server/execution/session_tracker.h"
#include "server/replication/group_member.h"
#include "server/shard/eviction/renewal_guard.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(backlog_simulation_test)

namespace {

constexpr consensus::Time kMs = consensus::kMillisecond;
constexpr int64_t kThinLinkBytesPerMs = 500;  // 4 Mbit/s
constexpr size_t kValueBytes = 20'000;
constexpr uint64_t kLoader = 1;  // the numbers of clients
constexpr uint64_t kBystander = 2;
constexpr BasicConsistency kLocal{.level = Level::kLocal};
constexpr BasicConsistency kPatient{.timeout_ms = 50'000};

struct SlowLinks : SimulationObserver {
  static SimulatedCluster::Options options(int64_t link_bytes_per_ms, consensus::Time delay) {
    SimulatedCluster::Options all{.small_limits = false, .link_delays = 0, .slow_disks = true};
    all.fixed_delay = delay;
    all.link_bytes_per_ms = link_bytes_per_ms;
    all.settings.machine_memory = 128 << 20;
    return all;
  }
  explicit SlowLinks(uint64_t seed, int64_t link_bytes_per_ms = kThinLinkBytesPerMs, consensus::Time delay = 5 * kMs)
      : cluster(seed, options(link_bytes_per_ms, delay), *this) {
    BOOST_REQUIRE(cluster.step_until([this] { return leader.member()->serves(); }));
    run_for(1000 * kMs);
  }
  SlowLinks(const SlowLinks&) = delete;
  ~SlowLinks() override {
    for (SimulatedNode& node : cluster.nodes()) cluster.crash(node);
  }

  void turned(const SimulatedNode& node) override {
    if (node.member() != nullptr && node.member()->group().leads()) leaders[node.member()->group().term()] = node.index;
  }
  void run_for(consensus::Time duration) {
    for (const consensus::Time end = cluster.now() + duration; cluster.now() < end;) cluster.step();
  }
  std::string call(const SimulatedNode& node, uint64_t client, const BasicConsistency& level,
                   const CommandWords& words) {
    const consensus::Time began = cluster.now();
    std::string reply = cluster.call(node, {client, {level}, {words}});
    longest_wait = std::max(longest_wait, cluster.now() - began);
    return reply;
  }
  // On a new connection, without waiting for the reply.
  void send(const SimulatedNode& node, const BasicConsistency& level, const CommandWords& words) {
    cluster.enter(node).submit({++clients, {level}, {words}, true},
                               [this](const SimulatedReply& reply) { replies.push_back(reply.bytes); });
  }
  CommandWords large_write(size_t bytes = kValueBytes) {
    return {"set", "large:" + std::to_string(++keys), std::string(bytes, 'v')};
  }
  void load(const SimulatedNode& node, size_t bytes) {
    for (size_t i = 0; i < bytes / kValueBytes; ++i)
      BOOST_REQUIRE_EQUAL(call(node, kLoader, kLocal, large_write()), "+OK\r\n");
  }
  bool converges() {
    return cluster.step_until([this] {
      return std::ranges::all_of(cluster.nodes(),
                                 [this](const SimulatedNode& node) { return node.keyspace().slots().keys(0) == keys; });
    });
  }

  std::map<consensus::Term, unsigned> leaders;  // their node numbers
  SimulatedCluster cluster;
  SimulatedNode& leader = *cluster.homes()[0];
  SimulatedNode& follower = *cluster.homes()[1];
  consensus::Time longest_wait = 0;
  uint64_t keys = 0;
  uint64_t clients = kBystander;
  std::vector<std::string> replies;
};

// Returns the longest wait of STRONG commands on other keys, beside a backlog of ten seconds.
consensus::Time wait_of_bystander(bool at_leader) {
  SlowLinks world(1);
  const SimulatedNode& node = at_leader ? world.leader : world.follower;
  world.call(node, kBystander, kLocal, {"set", "earlier", "v"});
  world.call(node, kBystander, {}, {"set", "settled", "v", "px", "2000"});
  world.run_for(500 * kMs);
  world.load(node, 5'000'000);
  world.call(node, kLoader, kLocal, {"set", "unsettled", "v", "px", "100"});
  world.send(node, kPatient, {"strlen", "large:250"});
  world.send(node, kPatient, {"keys", "large:250"});
  const std::vector<CommandWords> commands{{"incr", "counter"},
                                           {"get", "earlier"},
                                           {"watch", "counter"},
                                           {"blpop", "queue", "0.01"},
                                           {"eval", "return redis.call('incr', KEYS[1])", "1", "counter"}};
  for (const consensus::Time end = world.cluster.now() + 4000 * kMs; world.cluster.now() < end;) {
    for (const CommandWords& words : commands)
      BOOST_TEST(!world.call(node, kBystander, kPatient, words).starts_with('-'));
  }
  BOOST_TEST(world.leader.process->shard().stats().figures["expired_keys"] >= 1U);
  world.keys += 2;  // "earlier" and "counter"
  BOOST_REQUIRE(world.cluster.step_until([&] { return world.replies.size() == 2; }));
  BOOST_TEST(world.converges());
  std::ranges::sort(world.replies);
  BOOST_TEST((world.replies == std::vector<std::string>{"*1\r\n$9\r\nlarge:250\r\n", ":20000\r\n"}));
  return world.longest_wait;
}

// Returns how many STRONG reads have missed a LOCAL write that lay behind a backlog of random size.
unsigned missed_writes(uint64_t seed) {
  Random random(seed);
  SlowLinks world(seed, 4 * kThinLinkBytesPerMs);
  unsigned missed = 0;
  for (unsigned round = 0; round < 6; ++round) {
    const std::string key = "key:" + std::to_string(round);
    world.load(world.follower, random.between(2'000'000, 3'000'000));
    const CommandWords writes[] = {{"set", key, "v"}, {"eval", "redis.call('set', ARGV[1], 'v')", "0", key}};
    world.call(world.follower, kBystander, kLocal, writes[random.below(2)]);
    const CommandWords reads[] = {{"get", key},
                                  {"eval", "return redis.call('get', ARGV[1])", "1", "other", key},
                                  {"eval", "return redis.call('get', '" + key + "')", "0"}};
    // After a STRONG write of the same connection, the clients of all nodes see the weak write.
    const bool via_other_key = round >= 3;
    if (via_other_key) world.call(world.follower, kBystander, kPatient, {"incr", "other"});
    const std::string reply =
        world.call(via_other_key ? world.leader : world.follower, ++world.clients, kPatient, reads[round % 3]);
    missed += reply != "$1\r\nv\r\n" ? 1 : 0;
    world.run_for(1000 * kMs);
  }
  return missed;
}

// Returns how many keys have expired although their renewals lay behind a backlog.
unsigned lost_renewals(uint64_t seed) {
  constexpr unsigned kSessions = 20;
  Random random(seed);
  SlowLinks world(seed, kThinLinkBytesPerMs << random.below(2));
  for (unsigned i = 0; i < kSessions; ++i) {
    const std::string key = std::to_string(i);
    const SimulatedNode& node = random.chance(0.5) ? world.leader : world.follower;
    world.call(node, kLoader, kLocal, {random.chance(0.5) ? "set" : "sadd", key, "v"});
    world.call(node, kLoader, kLocal, {"pexpire", key, std::to_string(random.between(4000, 9000))});
  }
  world.run_for(500 * kMs);
  world.load(world.follower, 6'000'000);
  for (unsigned i = 0; i < kSessions; i += 2)
    BOOST_REQUIRE(world.call(world.follower, kLoader, kLocal, {"expire", std::to_string(i), "900"}) == ":1\r\n");
  world.run_for(15'000 * kMs);
  unsigned lost = 0;
  for (unsigned i = 0; i < kSessions; i += 2)
    lost += world.call(world.leader, kBystander, {}, {"exists", std::to_string(i)}) == ":0\r\n" ? 1 : 0;
  BOOST_TEST(world.leader.process->shard().stats().figures["expired_keys"] == kSessions / 2 + lost);
  return lost;
}

struct Failover {
  consensus::Time outage = 0;     // until a STRONG write has succeeded
  std::vector<unsigned> leaders;  // in that time
};

// Kills the leader.
Failover fail_over(SlowLinks& world) {
  const SimulatedNode& other = *world.cluster.homes()[2];
  const consensus::Time began = world.cluster.now();
  world.cluster.crash(world.leader);
  world.leaders.clear();
  BOOST_TEST(world.call(other, kBystander, kPatient, {"set", "after", "v"}) == "+OK\r\n");
  Failover failover{world.cluster.now() - began, {}};
  for (const auto& [term, node] : world.leaders) failover.leaders.push_back(node);
  return failover;
}

// The other node misses the last Raft entry, so only the follower with the backlog can win.
Failover fail_over_to_longer_log(SlowLinks& world) {
  world.load(world.follower, 5'000'000);
  world.cluster.cut(world.leader.index, world.cluster.homes()[2]->index);
  world.call(world.leader, kBystander, {}, {"set", "before", "v"});
  return fail_over(world);
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_follower_with_a_backlog_leaves_the_election_to_the_other) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 2, .usual = 4, .deep = 40}); ++seed) {
    SlowLinks world(seed);
    const SimulatedNode& loaded = *world.cluster.homes()[1 + seed % 2];
    world.load(loaded, 5'000'000);
    world.run_for(static_cast<consensus::Time>(Random(seed).below(1000)) * kMs);
    const Failover failover = fail_over(world);
    BOOST_TEST(std::ranges::count(failover.leaders, loaded.index) == 0, "seed " << seed);
    BOOST_TEST(failover.outage < 1500 * kMs, "seed " << seed << ": " << failover.outage / kMs << " ms");
  }
}

BOOST_AUTO_TEST_CASE(a_new_leader_with_a_backlog_hands_over_once) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 3, .deep = 30}); ++seed) {
    SlowLinks world(seed);
    const Failover failover = fail_over_to_longer_log(world);
    BOOST_TEST(failover.outage < 2500 * kMs, "seed " << seed << ": " << failover.outage / kMs << " ms");
    BOOST_TEST((failover.leaders == std::vector{world.follower.index, world.cluster.homes()[2]->index}),
               "seed " << seed);
  }
  const ActiveMutant mutant(ElectionMutant::kNeverYields);
  SlowLinks world(1);
  BOOST_TEST(fail_over_to_longer_log(world).outage > 5000 * kMs);
}

BOOST_AUTO_TEST_CASE(a_new_leader_stays_if_every_node_has_a_backlog) {
  SlowLinks world(1);
  world.load(world.follower, 4'000'000);
  world.load(*world.cluster.homes()[2], 4'000'000);
  const Failover failover = fail_over(world);
  BOOST_TEST(failover.leaders.size() == 1U);
  BOOST_TEST(failover.outage < 10'000 * kMs);
}

BOOST_AUTO_TEST_CASE(local_writes_never_wait_for_other_nodes_or_links) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 2, .usual = 12, .deep = 200}); ++seed) {
    Random random(seed);
    SlowLinks world(seed, int64_t{50} << random.below(10), kMs << random.below(6));
    SimulatedNode& writer = seed % 2 == 0 ? world.leader : world.follower;
    for (SimulatedNode& node : world.cluster.nodes()) {
      if (&node == &writer) continue;
      node.sync_time = random.chance(0.5) ? 0 : kMs << random.below(13);
      node.flush_chance = random.chance(0.5) ? 0 : 0.01;
    }
    writer.flush_chance = 1;
    // Uncommitted entries fill the leader's log, and another node's weak writes fill the links. Further STRONG writes
    // would fill the node's own memory for requests, for which large requests take turns.
    for (unsigned round = 0; round < 30; ++round) {
      if (round < 22) world.send(world.leader, kPatient, world.large_write(200'000));
      world.send(*world.cluster.homes()[2], kLocal, world.large_write());
      world.load(writer, 200'000);
      world.run_for(static_cast<consensus::Time>(random.below(100)) * kMs);
    }
    BOOST_TEST(world.longest_wait < 100 * kMs, "seed " << seed << ": " << world.longest_wait / kMs << " ms");
  }
}

BOOST_AUTO_TEST_CASE(a_backlog_delays_no_strong_command_on_other_keys) {
  for (const bool at_leader : {false, true}) {
    BOOST_TEST(wait_of_bystander(at_leader) < 1500 * kMs);
    const ActiveMutant mutant(at_leader ? BacklogMutant::kProposesBacklog : BacklogMutant::kAwaitsWholeNode);
    BOOST_TEST(wait_of_bystander(at_leader) > 5000 * kMs);
  }
}

BOOST_AUTO_TEST_CASE(strong_commands_see_the_backlog_of_their_keys_and_of_their_connection) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 2, .deep = 20}); ++seed)
    BOOST_TEST(missed_writes(seed) == 0U, "seed " << seed);
  for (const BacklogMutant each : {BacklogMutant::kIgnoresKeys, BacklogMutant::kIgnoresClient}) {
    const ActiveMutant mutant(each);
    BOOST_TEST(missed_writes(1) > 0U);
  }
}

BOOST_AUTO_TEST_CASE(a_backlog_crosses_at_the_speed_of_the_link_while_writes_go_on) {
  SlowLinks world(1, kThinLinkBytesPerMs, 20 * kMs);
  world.cluster.isolate(world.follower);
  world.load(world.follower, 2'000'000);
  world.cluster.heal();
  // The new writes take three fifths of the link, so the backlog needs ten seconds.
  for (unsigned i = 0; i < 70; ++i) {
    const consensus::Time end = world.cluster.now() + 200 * kMs;
    world.load(world.follower, 60'000);
    world.run_for(end - world.cluster.now());
  }
  BOOST_TEST(world.longest_wait < 100 * kMs);
  BOOST_TEST(world.follower.member()->writers().backlog_bytes() < 300'000U);
  BOOST_TEST(world.converges());
}

BOOST_AUTO_TEST_CASE(a_renewal_behind_a_backlog_beats_the_expiry) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 3, .deep = 30}); ++seed)
    BOOST_TEST(lost_renewals(seed) == 0U, "seed " << seed);
  const ActiveMutant mutant(RenewalMutant::kIgnoresBacklogs);
  BOOST_TEST(lost_renewals(1) > 0U);
}

BOOST_AUTO_TEST_CASE(a_crowd_of_quorum_writes_does_not_time_out_while_the_replicas_advance) {
  SlowLinks world(1);
  constexpr unsigned kClients = 40;
  for (unsigned i = 0; i < kClients; ++i) {
    world.send(world.follower, {.level = Level::kEventual}, world.large_write(100'000));
    world.run_for(5 * kMs);
  }
  BOOST_REQUIRE(world.cluster.step_until([&] { return world.replies.size() == kClients; }));
  BOOST_TEST(std::ranges::count(world.replies, "+OK\r\n") == kClients);
}

BOOST_AUTO_TEST_CASE(idle_workers_add_no_entries_beside_weak_writes) {
  SlowLinks world(1, 0, kMs);
  const consensus::Index first = world.leader.member()->next_number();
  const consensus::Time began = world.cluster.now();
  for (unsigned i = 0; i < 100; ++i) {
    world.call(world.leader, kLoader, kLocal, {"incr", "views"});
    BOOST_REQUIRE(!world.call(world.follower, kBystander, {}, {"brpop", "queue", "0.005"}).starts_with('-'));
  }
  const auto periodic_entries = static_cast<uint64_t>((world.cluster.now() - began) / (100 * kMs));
  BOOST_TEST(world.leader.member()->next_number() - first <= periodic_entries + 1);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
