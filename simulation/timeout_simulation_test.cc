// A request is answered within its timeout from its arrival, unless it waits for work (docs/internals/model.md,
// "Timeouts"). These are scripted situations of a simulated cluster. round_trip_simulation_test.cc has generated ones.

#include <boost/test/unit_test.hpp>
#include <deque>
#include <string>

#include "base/random.h"
#include "base/random_testing.h"
#include "formats/protocol/error_table.h"
#include "server/execution/executor.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(timeout_simulation_test)

namespace {

constexpr consensus::Time kMs = consensus::kMillisecond;
constexpr int64_t kTimeoutMs = 1000;
constexpr int64_t kLongTimeoutMs = 3100;  // computations extend it
constexpr int64_t kSlackMs = 250;         // a tick, and the wait for the rest of a batch

struct TimedReply {
  std::string bytes;
  int64_t took_ms = 0;
};

SimulatedCluster::Options four_shards(PipelineOrder order, unsigned workers) {
  SimulatedCluster::Options options{.small_limits = false, .link_delays = 0, .slow_disks = true};
  options.settings.shards = 4;
  options.settings.io_threads = workers;
  options.settings.pipeline_order = order;
  options.settings.strong_timeout_ms = kTimeoutMs;
  return options;
}

// Three nodes and four shards. The client's node follows shard 0.
struct World : SimulationObserver {
  explicit World(PipelineOrder order = PipelineOrder::kConnection, unsigned workers = 1)
      : cluster(1, four_shards(order, workers), *this) {
    for (ShardId shard = 0; shard < 4; ++shard)
      BOOST_REQUIRE(cluster.step_until([&] { return cluster.homes(shard)[0]->member(shard)->serves(); }));
    for (const SimulatedNode& each : cluster.nodes())
      cluster.interrupt(each).node().owner(0).executor().timeouts().watch(computations.emplace_back(750));
    run_for(100);
  }

  void run_for(int64_t ms) {
    for (const consensus::Time end = cluster.now() + ms * kMs; cluster.now() < end;) cluster.step();
  }
  void stop_shard(ShardId shard, int64_t ms = 600'000) {
    for (const SimulatedNode& each : cluster.nodes()) cluster.mute(each, shard, ms * kMs);
    BOOST_REQUIRE(cluster.step_until([&] { return cluster.any_leader(shard) == nullptr; }));
    run_for(400);
  }
  void cut_off() {
    cluster.isolate(node);
    for (ShardId shard = 0; shard < 4; ++shard)
      BOOST_REQUIRE(cluster.step_until([&] { return !node.member(shard)->group().leads(); }));
    run_for(10);
  }
  // All nodes hear that this one computes.
  void compute_for(const std::string& name, int64_t ms) {
    for (run_for(700); ms > 700; ms -= 50) {
      run_for(50);
      for (const SimulatedNode& each : cluster.nodes()) {
        cluster.enter(each);
        computations[each.index].note_report(name, monotonic_ms());
      }
    }
  }
  std::string key(size_t shard) const { return cluster.keys(shard % 4).key("k"); }
  const TimedReply& send(CommandWords words, Consistency consistency = {}, uint64_t client = 1) {
    TimedReply& timed = replies.emplace_back();
    cluster.enter(node).submit({client, std::move(consistency), {std::move(words)}},
                               [this, &timed, start = cluster.now()](const SimulatedReply& reply) {
                                 timed = {reply.bytes, (cluster.now() - start) / kMs};
                               });
    return timed;
  }
  // Returns the longest wait.
  int64_t await_replies() {
    for (const TimedReply& reply : replies) BOOST_REQUIRE(cluster.step_until([&] { return !reply.bytes.empty(); }));
    return std::ranges::max(replies, {}, &TimedReply::took_ms).took_ms;
  }
  size_t count(std::string_view prefix) const {
    return std::ranges::count_if(replies,
                                 [prefix](const TimedReply& reply) { return reply.bytes.starts_with(prefix); });
  }

  std::deque<TimedReply> replies;
  std::deque<cluster::Computations> computations;  // by node, because each has its own clock
  SimulatedCluster cluster;
  SimulatedNode& node = *cluster.homes(0)[1];
};

int64_t longest_wait_at_cut_off_node(size_t writes) {
  World world;
  world.cut_off();
  for (size_t i = 0; i < writes; ++i) world.send({"incr", world.key(i)});
  const int64_t longest_ms = world.await_replies();
  BOOST_TEST(world.count("-") == writes);
  return longest_ms;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_pipeline_at_a_cut_off_node_takes_one_timeout) {
  for (const size_t writes : {100, 4000}) BOOST_TEST(longest_wait_at_cut_off_node(writes) <= kTimeoutMs + kSlackMs);
}

BOOST_AUTO_TEST_CASE(steady_writes_at_a_cut_off_node_are_refused_in_time) {
  for (const PipelineOrder order : {PipelineOrder::kConnection, PipelineOrder::kShard}) {
    for (const size_t shards : {1, 4}) {
      World world(order, 2);
      world.cut_off();
      for (size_t i = 0; i < 250; ++i, world.run_for(10)) world.send({"incr", world.key(i % shards)});
      BOOST_TEST(world.await_replies() <= kTimeoutMs + kSlackMs);
      // The shards get out of reach at different times. Unread input may gather behind a write that still waits.
      const size_t uncertain = world.count("-" + std::string(kUncertainPipelinePrefix) + "CLUSTERDOWN");
      BOOST_TEST((world.count("-CLUSTERDOWN") + uncertain == 250 && uncertain < shards));
    }
  }
}

BOOST_AUTO_TEST_CASE(after_a_long_cut_strong_requests_fail_at_once_and_weak_ones_go_on) {
  with_new_seeds(6, [](uint64_t seed) {
    Random random(seed);
    World world(static_cast<PipelineOrder>(random.below(4)), 1 + static_cast<unsigned>(random.below(2)));
    world.cut_off();
    world.run_for(10'000);  // gossip declares the others dead
    size_t weak_writes = 0;
    for (int i = 0; i < 100; ++i, world.run_for(random.between(0, 20))) {
      const size_t shard = random.below(4);
      if (random.chance(0.5)) {
        ++weak_writes;
        world.send({"incr", world.cluster.keys(shard).key("weak")}, {{Level::kLocal}});
      } else if (random.chance(0.5)) {
        world.send({"incr", world.key(shard)});
      } else {
        world.send({"mset", world.key(shard), "1", world.key(shard + 1), "1"});
      }
    }
    BOOST_TEST(world.await_replies() <= kSlackMs, "seed " << seed);
    BOOST_TEST(world.count(":") == weak_writes, "seed " << seed);

    const TimedReply& patient =
        world.send({"exists", world.key(0), world.key(1), world.key(2), world.key(3)}, {{.timeout_ms = 60'000}});
    world.run_for(2 * kTimeoutMs);
    world.cluster.heal();
    world.await_replies();
    BOOST_TEST(patient.bytes == ":0\r\n", "seed " << seed << ": " << patient.bytes);
  });
}

BOOST_FIXTURE_TEST_CASE(requests_for_healthy_shards_succeed_behind_a_timeout, World) {
  stop_shard(0);
  for (size_t i = 0; i < 20; ++i) {
    send({"incr", key(i)});
    if (i % 5 == 0) send({"info", "server"});  // holds the rest in the input
  }
  send({"incr", key(1)}, {{Level::kEventual}});
  send({"incr", key(0)}, {{.level = Level::kLocal, .timeout_ms = 10}});
  BOOST_TEST(await_replies() <= kTimeoutMs + kSlackMs);
  BOOST_TEST(count(":") == 17U);
  BOOST_TEST(replies.back().bytes == ":1\r\n");
}

BOOST_FIXTURE_TEST_CASE(a_silent_leader_leaves_one_write_uncertain_and_the_other_shards_their_grace, World) {
  cluster.mute(*cluster.homes(0)[0], 0, 600'000 * kMs);
  for (size_t i = 0; i < 20; ++i) send({"incr", key(i)});
  BOOST_TEST(await_replies() <= kTimeoutMs + kSlackMs);
  BOOST_TEST(count(":") == 15U);
  BOOST_TEST(
      std::ranges::count_if(replies, [](const auto& each) { return each.bytes.ends_with("did not start\r\n"); }) == 4);
}

BOOST_FIXTURE_TEST_CASE(a_request_that_is_too_late_says_that_it_had_no_effect, World) {
  stop_shard(0);
  send({"get", key(0)});
  const TimedReply& late = send({"incr", key(1)}, {{.timeout_ms = 100}});
  await_replies();
  BOOST_TEST(late.bytes == "-CLUSTERDOWN the command timed out behind earlier ones, and did not start\r\n");
  BOOST_TEST(cluster.call(node, {.commands = {CommandWords{"incr", key(1)}}}) == ":1\r\n");
}

BOOST_FIXTURE_TEST_CASE(writes_that_cannot_commit_share_one_timeout_and_one_grace, World) {
  for (SimulatedNode& each : cluster.nodes()) each.sync_time = 9000 * kMs;
  for (size_t i = 0; i < 100; ++i) send({"incr", key(i)});
  BOOST_TEST(await_replies() <= kTimeoutMs + RequestDeadline::kGraceMs + kSlackMs);
  BOOST_TEST(count("-TRYAGAIN") >= 97U);

  const ActiveMutant switched_on(TransactionMutant::kTimeoutsAddUp);
  for (size_t i = 0; i < 4; ++i) send({"incr", key(i)});
  BOOST_TEST(await_replies() > 3 * kTimeoutMs);
}

BOOST_FIXTURE_TEST_CASE(a_connection_recovers_from_a_timeout_although_commits_outlast_the_grace, World) {
  for (size_t i = 0; i < 600; ++i, run_for(50)) {
    for (SimulatedNode& each : cluster.nodes()) each.sync_time = (i < 110 ? 9000 : 700) * kMs;
    send({"incr", key(i)}, {{.timeout_ms = 5000}});
  }
  await_replies();
  BOOST_TEST(replies[0].bytes.starts_with("-UNCERTAIN"));
  BOOST_TEST(count(":") >= 400U);
}

BOOST_FIXTURE_TEST_CASE(the_wait_for_a_leader_and_for_a_quorum_share_the_timeout, World) {
  stop_shard(0, 6000);
  send({"incr", key(0)}, {{.write = {Quorum::Kind::kAll}, .timeout_ms = 8000}});
  cluster.mute(*cluster.homes(0)[2], 0, 600'000 * kMs);
  BOOST_TEST(await_replies() <= 8000 + kSlackMs);
  BOOST_TEST(count("-UNCERTAIN 2 of 3") == 1U);
}

BOOST_AUTO_TEST_CASE(a_blocking_command_and_a_pause_use_up_no_timeout) {
  for (const bool pauses : {false, true}) {
    World world;
    world.stop_shard(0);
    world.send(pauses ? CommandWords{"client", "pause", "2000"} : CommandWords{"blpop", world.key(1), "2"});
    world.send({"incr", world.key(0)});
    world.run_for(2100);
    for (const SimulatedNode& each : world.cluster.nodes()) world.cluster.mute(each, 0, 0);
    world.await_replies();
    BOOST_TEST(world.replies[1].bytes == ":1\r\n");
  }
}

BOOST_FIXTURE_TEST_CASE(an_election_after_a_missed_quorum_fails_no_request, World) {
  cluster.mute(*cluster.homes(0)[2], 0, 600'000 * kMs);
  const TimedReply& missed = send({"incr", key(0)}, {{.write = {Quorum::Kind::kAll}}});
  send({"client", "pause", "400"});
  const TimedReply& later = send({"incr", key(0)});
  BOOST_REQUIRE(cluster.step_until([&] { return !missed.bytes.empty(); }));
  cluster.mute(*cluster.homes(0)[2], 0, 700 * kMs);
  cluster.crash(*cluster.homes(0)[0]);
  await_replies();
  BOOST_TEST(missed.bytes.starts_with("-UNCERTAIN 2 of 3"));
  BOOST_TEST(later.bytes == ":2\r\n");
}

// The run returns near the end of its timeout. The last read would succeed if its time started again then.
BOOST_AUTO_TEST_CASE(a_returned_run_is_no_progress) {
  World world(PipelineOrder::kKey);
  world.cluster.mute(*world.cluster.homes(0)[0], 0, 1800 * kMs);
  world.run_for(100);
  world.send({"incr", world.key(1)});
  for (int i = 0; i < 8; ++i) world.send({"mget", world.key(0), world.key(1)});
  world.run_for(400);
  const TimedReply& recent = world.send({"get", world.cluster.keys(0).key("other")}, {{Level::kLocal}, 1});
  world.await_replies();
  BOOST_TEST(recent.bytes.starts_with("-STALE"), recent.bytes);
}

BOOST_FIXTURE_TEST_CASE(no_computation_extends_the_wait_for_a_leader, World) {
  stop_shard(0);
  send({"incr", key(0)}, {{.timeout_ms = kLongTimeoutMs}});
  compute_for(cluster.homes(0)[2]->name, 4000);
  BOOST_TEST(await_replies() <= kLongTimeoutMs + kSlackMs);
}

BOOST_FIXTURE_TEST_CASE(a_computation_of_a_replica_extends_long_timeouts_by_its_length, World) {
  const SimulatedNode& third = *cluster.homes(0)[2];
  const auto await_all = [this](int64_t timeout_ms) -> const TimedReply& {
    return send({"incr", key(0)}, {{.write = {Quorum::Kind::kAll}, .timeout_ms = timeout_ms}}, replies.size() + 1);
  };
  cluster.mute(third, 0, 600'000 * kMs);
  await_all(kLongTimeoutMs);
  compute_for("a node without a replica", 4000);
  BOOST_TEST(await_replies() <= kLongTimeoutMs + kSlackMs);

  await_all(kLongTimeoutMs);
  for (int i = 0; i < 3; ++i, run_for(1500)) compute_for(third.name, 900);
  BOOST_TEST(await_replies() <= kLongTimeoutMs + 2 * 900);

  const TimedReply& brief = await_all(3000);
  const TimedReply& patient = await_all(kLongTimeoutMs);
  compute_for(third.name, 7000);
  BOOST_TEST((brief.bytes.starts_with("-UNCERTAIN 2 of 3") && patient.bytes.empty()), brief.bytes << patient.bytes);
  if (!kSanitized) compute_for(third.name, 62'000);
  BOOST_TEST(await_replies() <= 66'000);
  BOOST_TEST(count("-") == 4U);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
