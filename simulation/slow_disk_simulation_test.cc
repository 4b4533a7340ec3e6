// Simulated clusters whose journals take up to 5 s for a sync. consensus/testing/ tests the elections in many more
// runs.

#include <boost/test/unit_test.hpp>
#include <string>

#include "base/random_testing.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(slow_disk_simulation_test)

namespace {

constexpr consensus::Time kMs = consensus::kMillisecond;
constexpr int64_t kTimeoutMs = 120'000;

SimulatedCluster::Options slow_disk_options() {
  SimulatedCluster::Options options{.small_limits = false, .link_delays = 0, .slow_disks = true};
  options.settings.shards = 2;
  options.settings.strong_timeout_ms = kTimeoutMs;
  return options;
}

// Three nodes and two shards. Clients at `gateway`, which leads neither shard, keep sending transactions across both.
struct BusyCluster : SimulationObserver {
  explicit BusyCluster(uint64_t seed) : cluster(seed, slow_disk_options(), *this) {
    for (const ShardId shard : {0, 1})
      BOOST_REQUIRE(cluster.step_until([&] { return cluster.homes(shard)[0]->member(shard)->serves(); }));
    leader = cluster.homes(0)[0];
    BOOST_REQUIRE(cluster.homes(1)[0] != leader);
    gateway = &cluster.nodes()[3 - leader->index - cluster.homes(1)[0]->index];
    for (const uint64_t client : {1, 2, 3}) send(client);
    await_commits();
  }

  void send(uint64_t client) {
    const auto increment = [&](ShardId shard) {
      return CommandWords{"incr", cluster.keys(shard).key(std::to_string(client))};
    };
    SimulatedRequest request{.client = client, .commands = {increment(client % 2), increment(1 - client % 2)}};
    cluster.enter(*gateway).submit(std::move(request), [this, client](const SimulatedReply& reply) {
      if (reply.connection_lost) return;
      if (reply.failed()) errors += reply.bytes;
      commits += reply.failed() ? 0 : 1;
      idle.push_back(client);
    });
  }
  void run_until(absl::FunctionRef<bool()> condition) {
    for (const consensus::Time end = cluster.now() + 2 * kTimeoutMs * kMs; !condition(); cluster.step()) {
      if (cluster.now() > end) BOOST_FAIL("no progress " + cluster.describe() + "\n" + errors);
      for (const uint64_t client : std::exchange(idle, {})) send(client);
    }
  }
  // More than were under way.
  void await_commits() {
    run_until([this, enough = commits + 4] { return commits >= enough; });
  }
  void retire_leader() {
    cluster.interrupt(*leader);
    for (const ShardId shard : {0, 1}) leader->member(shard)->retire();
    run_until([this] { return !leader->member(0)->group().leads() && !leader->member(1)->group().leads(); });
  }

  uint64_t commits = 0;
  std::string errors;
  std::vector<uint64_t> idle;  // clients
  SimulatedCluster cluster;
  SimulatedNode* leader = nullptr;
  SimulatedNode* gateway = nullptr;
};

// The leader retires in each phase of the transactions.
std::string errors_of_handovers(consensus::Time sync_time) {
  std::string errors;
  for (int syncs = 0; syncs < 4; ++syncs) {
    BusyCluster busy(1);
    for (SimulatedNode& node : busy.cluster.nodes()) node.sync_time = sync_time;
    const consensus::Time retire_at = busy.cluster.now() + syncs * sync_time + sync_time / 2;
    busy.run_until([&] { return busy.cluster.now() >= retire_at; });
    busy.retire_leader();
    busy.await_commits();
    errors += busy.errors;
  }
  return errors;
}

void expect_progress(uint64_t seed) {
  Random random(seed);
  BusyCluster busy(seed);
  for (SimulatedNode& node : busy.cluster.nodes()) node.sync_time = random.between(0, (5000 * kMs) >> random.below(4));
  busy.await_commits();
  BOOST_TEST(busy.errors == "", "seed " << seed << ": " << busy.errors);
  busy.cluster.crash(*busy.leader);
  busy.await_commits();
  BOOST_TEST(busy.errors == "", "seed " << seed << ", after the crash: " << busy.errors);
}

std::string read_k(SimulatedCluster& cluster, const SimulatedNode& node, int64_t timeout_ms, int64_t max_age_ms = -1,
                   Level level = Level::kEventual) {
  Consistency consistency{{.level = level, .timeout_ms = timeout_ms}};
  if (level == Level::kEventual) consistency.read = {Quorum::Kind::kQuorum};
  consistency.max_age_ms = max_age_ms;
  return cluster.call(node, {2, consistency, {{"get", "k"}}});
}

// One shard, in which "k" is "old". Then the syncs become slow.
struct SlowShard : SimulationObserver {
  SlowShard(unsigned nodes, consensus::Time sync_time)
      : cluster(1, {.nodes = nodes, .replicas = nodes, .small_limits = false, .link_delays = 0, .slow_disks = true},
                *this) {
    BOOST_REQUIRE(cluster.step_until([&] { return leader.member()->serves(); }));
    BOOST_REQUIRE(cluster.call(leader, {.commands = {{"set", "k", "old"}}}) == "+OK\r\n");
    for (const consensus::Time end = cluster.now() + 2000 * kMs; cluster.now() < end;) cluster.step();
    for (SimulatedNode& node : cluster.nodes()) node.sync_time = sync_time;
  }
  // Returns when all replicas have the write in their logs.
  void begin_write() {
    const consensus::Index before = leader.member()->group().log().last();
    cluster.enter(leader).submit({1, {{.timeout_ms = kTimeoutMs}}, {{"set", "k", "new"}}},
                                 [this](const SimulatedReply& reply) { acknowledged = reply.bytes == "+OK\r\n"; });
    for (const SimulatedNode& node : cluster.nodes())
      BOOST_REQUIRE(cluster.step_until([&] { return node.member()->group().log().last() > before; }));
  }

  bool acknowledged = false;
  SimulatedCluster cluster;
  SimulatedNode& leader = *cluster.homes()[0];
  SimulatedNode& follower = *cluster.homes()[1];
};

}  // namespace

BOOST_AUTO_TEST_CASE(max_age_sees_the_last_write_of_a_dead_leader_however_long_the_election_takes) {
  for (const Level level : {Level::kEventual, Level::kLocal}) {
    SlowShard shard(3, 3000 * kMs);
    shard.begin_write();
    BOOST_REQUIRE(shard.cluster.step_until([&] { return shard.acknowledged; }));
    shard.cluster.crash(shard.leader);
    const consensus::Time end = shard.cluster.now() + kTimeoutMs * kMs;
    std::string reply = read_k(shard.cluster, shard.follower, 1500, 0, level);
    BOOST_TEST(reply.starts_with("-STALE"), reply);
    while (reply.starts_with("-STALE") && shard.cluster.now() < end)
      reply = read_k(shard.cluster, shard.follower, 1500, 0, level);
    BOOST_TEST(reply == "$3\r\nnew\r\n", reply);
  }
}

BOOST_AUTO_TEST_CASE(a_majority_read_is_available_during_a_slow_election) {
  SlowShard shard(3, 3000 * kMs);
  shard.begin_write();
  shard.cluster.crash(shard.leader);
  BOOST_TEST(read_k(shard.cluster, shard.follower, 1500) == "$3\r\nold\r\n");
}

BOOST_AUTO_TEST_CASE(a_majority_read_does_not_wait_for_a_write_that_is_being_synced) {
  for (const unsigned nodes : {3, 5}) {
    SlowShard shard(nodes, 5000 * kMs);
    shard.begin_write();
    for (const SimulatedNode& node : shard.cluster.nodes())
      BOOST_TEST(read_k(shard.cluster, node, 500) == "$3\r\nold\r\n");
    BOOST_TEST(!shard.acknowledged);
  }
}

BOOST_AUTO_TEST_CASE(a_handover_is_only_a_pause) {
  for (const int sync_ms : {100, 1500}) BOOST_TEST(errors_of_handovers(sync_ms * kMs) == "");
}

BOOST_AUTO_TEST_CASE(transactions_commit_before_and_after_a_crash) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 1, .usual = 4, .deep = 40}); ++seed) expect_progress(seed);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
