// A replica whose rows have to come from a slow disk, in scripted situations of a simulated cluster.

#include <boost/test/unit_test.hpp>
#include <string>

#include "base/clock.h"
#include "base/mutant.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(cold_replica_simulation_test)

namespace {

constexpr consensus::Time kSecond = 1000 * consensus::kMillisecond;

struct World : SimulationObserver {
  explicit World(SimulatedCluster::Options options = {.small_limits = false, .link_delays = 0})
      : cluster(1, std::move(options), *this) {
    BOOST_REQUIRE(cluster.step_until([&] { return leader.member()->serves(); }));
    run_for(kSecond);
  }
  ~World() override {
    while (pool.run_next()) {
    }
    completions.discard();
  }

  // From now on, the follower's fetches end only in read_batch().
  void cool_follower() {
    lmdb_store::Keyspace& keyspace = follower.keyspace();
    keyspace.fetcher().attach(pool, completions);
    keyspace.rows().set_complete(false);
    keyspace.rows().store().cache().note_miss();
  }
  void read_batch() {
    cluster.interrupt(follower);
    while (pool.run_next()) {
    }
    completions.drain();
    follower.keyspace().rows().filter().reset();  // so that new keys keep needing reads
  }
  bool catches_up() {
    return cluster.step_until([this] {
      read_batch();
      return follower.member()->applied() == leader.member()->applied();
    });
  }
  void run_for(consensus::Time duration) {
    for (const consensus::Time end = cluster.now() + duration; cluster.now() < end;) cluster.step();
  }
  void write(unsigned count, size_t bytes = 1) {
    for (unsigned i = 0; i < count; ++i) {
      const std::string key = std::to_string(++keys);
      BOOST_REQUIRE(cluster.call(leader, {.commands = {{"set", key, std::string(bytes, 'v')}}}) == "+OK\r\n");
    }
  }

  lmdb_store::Completions completions{[] {}};
  lmdb_store::ReadPool pool{lmdb_store::WithoutThreads{}};
  SimulatedCluster cluster;
  SimulatedNode& leader = *cluster.homes()[0];
  SimulatedNode& follower = *cluster.homes()[1];
  unsigned keys = 0;
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(a_follower_that_cannot_apply_takes_no_further_entries, World) {
  cool_follower();
  follower.member()->set_log_bytes(40'000);
  const consensus::Index before = follower.member()->applied();
  write(100, 1000);
  const consensus::Index taken = follower.member()->group().log().last() - before;
  BOOST_TEST((follower.member()->applied() == before && taken >= 9 && taken < 20), taken);
  BOOST_TEST(catches_up());
}

BOOST_FIXTURE_TEST_CASE(writes_wait_for_a_majority_that_reads_slowly_and_do_not_time_out, World) {
  constexpr unsigned kWrites = 24'000;
  cluster.crash(*cluster.homes()[2]);
  cool_follower();
  write(2100);
  unsigned answered = 0;
  unsigned failed = 0;
  for (unsigned i = 0; i < kWrites; ++i) {
    cluster.enter(leader).submit({2 + i / 500, {}, {{"set", std::to_string(++keys), "v"}}}, [&](const auto& reply) {
      ++answered;
      failed += reply.bytes != "+OK\r\n" ? 1 : 0;
    });
  }
  for (int batches = 0; batches < 1000 && answered < kWrites; ++batches) {
    run_for(lmdb_store::RowFetcher::kBatchRows * kSecond / 1500);
    read_batch();
    BOOST_REQUIRE(leader.member()->group().log().last() - leader.member()->group().commit() < kWrites / 4);
  }
  BOOST_TEST(answered - failed == kWrites);
}

BOOST_FIXTURE_TEST_CASE(a_lagging_follower_is_as_recent_as_its_applied_entries, World) {
  cool_follower();
  write(1);
  cluster.enter(follower);
  const consensus::Time after_write = boot_ns();
  for (int round = 0; round < 5; ++round) {
    write(1);
    run_for(kSecond / 2);
    BOOST_REQUIRE(follower.member()->applied() < follower.member()->group().commit());
    if (round == 0 || round == 4) BOOST_TEST(follower.member()->current_since(after_write) == (round == 4));
    read_batch();
  }
}

BOOST_FIXTURE_TEST_CASE(a_replay_that_is_killed_keeps_what_was_flushed, World) {
  write(1200);
  run_for(kSecond);
  const consensus::Index last = leader.member()->applied();
  cluster.crash(follower);
  cluster.start(follower);
  cool_follower();
  run_for(kSecond);
  follower.keyspace().memory().set_limits(1 << 30, 1000);  // once the start has applied the settings
  read_batch();
  run_for(kSecond);
  const consensus::Index reached = follower.keyspace().meta().flushed()[follower.member()->log()];
  BOOST_REQUIRE((reached > 450 && reached < last && !is_whole(follower.member()->recovery())));
  BOOST_TEST(follower.process->shard(0).status().entries_to_replay > 0U);
  BOOST_TEST(cluster.call(follower, {2, {{.level = Level::kLocal}}, {{"get", "1200"}}}) == "$1\r\nv\r\n");
  read_batch();
  cluster.crash(follower);
  cluster.start(follower);
  BOOST_TEST(follower.member()->applied() == reached);
  BOOST_TEST((catches_up() && follower.keyspace().slots().keys(0) == keys));
}

// The answer to the forwarded write overtakes its record, which waits behind a backlog.
BOOST_AUTO_TEST_CASE(a_quorum_read_sees_the_writes_that_its_node_forwarded_during_a_replay) {
  SimulatedCluster::Options options{.nodes = 2, .replicas = 2, .small_limits = false, .link_delays = 0};
  options.link_bytes_per_ms = 1000;
  options.zones = {"east", "west"};
  options.cluster_lines = {"voter-dcs east"};
  const Quorum local{Quorum::Kind::kLocalQuorum};
  for (const RebuildMutant mutant : {RebuildMutant::kNone, RebuildMutant::kCountsAtOnce}) {
    const ActiveMutant switched_on(mutant);
    World world(options);
    SimulatedCluster& cluster = world.cluster;
    SimulatedNode& restarted = world.follower;
    world.write(300);
    world.run_for(kSecond);
    cluster.crash(restarted);
    cluster.start(restarted);
    world.cool_follower();
    world.run_for(kSecond / 2);
    for (int i = 0; i < 150; ++i)
      cluster.call(world.leader, {2, {{.level = Level::kLocal}}, {{"set", "backlog", std::string(10'000, 'b')}}});
    BOOST_REQUIRE(restarted.member()->recovery() == RecoveryState::kReplaying);
    BOOST_REQUIRE(cluster.call(restarted, {3, {{Level::kEventual, local}}, {{"set", "k", "v"}}}) == "+OK\r\n");
    const auto reads_until = [&](const auto& condition) {
      return cluster.step_until([&] {
        world.read_batch();
        return condition();
      });
    };
    BOOST_REQUIRE(reads_until([&] { return is_whole(restarted.member()->recovery()); }));
    std::string found;
    cluster.enter(restarted).submit({4, {{Level::kEventual, {}, local}}, {{"exists", "k"}}},
                                    [&found](const SimulatedReply& reply) { found = reply.bytes; });
    BOOST_REQUIRE(reads_until([&] { return !found.empty(); }));
    BOOST_TEST(found == (mutant == RebuildMutant::kNone ? ":1\r\n" : ":0\r\n"));
  }
}

BOOST_FIXTURE_TEST_CASE(leadership_returns_only_after_the_preload, World) {
  cluster.crash(leader);
  BOOST_REQUIRE(cluster.step_until([&] { return cluster.any_leader() != nullptr; }));
  cluster.start(leader);
  leader.keyspace().rows().store().cache().set_preloading(true);
  run_for(kSecond);
  const GroupMember& successor = *cluster.any_leader()->member();
  for (const consensus::Time end = cluster.now() + 20 * kSecond; cluster.now() < end; cluster.step())
    BOOST_REQUIRE(successor.serves() && &successor != leader.member());
  leader.keyspace().rows().store().cache().set_preloading(false);
  BOOST_TEST(cluster.step_until([&] { return leader.member()->serves(); }));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
