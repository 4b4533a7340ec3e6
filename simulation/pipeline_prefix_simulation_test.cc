// A crash leaves a prefix of a pipeline, also if a later request takes effect outside the log that has the earlier one.
// These are scripted situations of a simulated cluster.

#include <boost/test/unit_test.hpp>
#include <string>
#include <vector>

#include "server/shard/transactions/transaction_mutant.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(pipeline_prefix_simulation_test)

namespace {

constexpr consensus::Time kMs = consensus::kMillisecond;
constexpr const char* kIncrementScript = "return redis.call('incr', ARGV[1])";
constexpr const char* kPublishScript = "return redis.call('publish', 'news', 'x')";

SimulatedCluster::Options two_shards_with_leases() {
  SimulatedCluster::Options options{.small_limits = false, .link_delays = 0};
  options.settings.shards = 2;
  options.settings.lease_reads = true;
  return options;
}

// Three nodes. `leader` leads the shard of key `a`, and `other` that of key `b`.
struct World : SimulationObserver {
  World() : cluster(1, two_shards_with_leases(), *this) {
    for (ShardId shard = 0; shard < 2; ++shard)
      BOOST_REQUIRE(cluster.step_until([&] { return cluster.homes(shard)[0]->member(shard)->serves(); }));
    BOOST_REQUIRE(&leader != &other);
    // Otherwise EVAL would store the script, and so write to the shard of `a`.
    for (const char* const script : {kIncrementScript, kPublishScript})
      BOOST_REQUIRE(cluster.call(other, {++clients, {}, {{"script", "load", script}}, true}).starts_with("$40"));
    run_for(300 * kMs);
  }

  void run_for(consensus::Time duration) {
    for (const consensus::Time end = cluster.now() + duration; cluster.now() < end;) cluster.step();
  }
  // All on one connection.
  void send(const SimulatedNode& node, CommandWords words, Consistency consistency = {}) {
    cluster.enter(node).submit({1, std::move(consistency), {std::move(words)}}, [this](const SimulatedReply& reply) {
      if (!reply.connection_lost) replies.push_back(reply.bytes);
    });
  }
  bool exists(const std::string& key) {
    const std::string reply = cluster.call(other, {++clients, {}, {{"exists", key}}, true});
    BOOST_REQUIRE_MESSAGE(reply.starts_with(':'), reply);
    return reply == ":1\r\n";
  }
  CommandWords script_that_writes_b() const { return {"eval", kIncrementScript, "1", a, b}; }

  SimulatedCluster cluster;
  const std::string a = cluster.keys(0).key("a");
  const std::string b = cluster.keys(1).key("b");
  SimulatedNode& leader = *cluster.homes(0)[0];
  SimulatedNode& other = *cluster.homes(1)[0];
  SimulatedNode& third = cluster.nodes()[(3 - leader.index - other.index) % 3];
  std::vector<std::string> replies;
  uint64_t clients = 2;
};

template <typename Mutant>
void expect_rule(absl::FunctionRef<bool()> holds, Mutant mutant) {
  BOOST_TEST(holds());
  const ActiveMutant switched_on(mutant);
  BOOST_TEST(!holds(), "the mutant is not caught");
}

// The leader loses its followers while its lease lasts, and then crashes.
bool script_follows_uncommitted_write() {
  World world;
  world.cluster.mute(world.leader, 0, 200 * kMs);
  world.send(world.leader, {"set", world.a, "1"});
  world.send(world.leader, world.script_that_writes_b());
  world.run_for(100 * kMs);
  world.cluster.crash(world.leader);
  BOOST_REQUIRE(!world.exists(world.a));
  return !world.exists(world.b);
}

bool script_follows_write_that_lacks_its_quorum(Level level) {
  World world;
  world.cluster.stall(world.leader, world.third, 300 * kMs);
  world.send(world.leader, {"set", world.a, "1"}, {{.level = level, .write = {Quorum::Kind::kAll}}});
  world.send(world.leader, world.script_that_writes_b());
  world.run_for(100 * kMs);
  const bool has_overtaken = world.exists(world.b);
  BOOST_REQUIRE(world.replies.empty());
  BOOST_REQUIRE(world.cluster.step_until([&] { return world.replies.size() == 2; }));
  BOOST_TEST(world.replies[0] + world.replies[1] == "+OK\r\n:1\r\n");
  return !has_overtaken;
}

// The deposed leader hears of its successor, but not yet that its own entry is lost.
bool forwarded_write_follows_undecided_one() {
  World world;
  const std::string later = world.cluster.keys(0).key("later");
  world.cluster.mute(world.leader, 0, 60'000 * kMs);
  world.send(world.leader, {"set", world.a, "1"});
  BOOST_REQUIRE(
      world.cluster.step_until([&] { return world.other.member()->serves() || world.third.member()->serves(); }));
  world.cluster.mute(world.leader, 0, 0);
  const consensus::Group& deposed = world.leader.member()->group();
  BOOST_REQUIRE(world.cluster.step_until([&] { return !deposed.leads() && deposed.leader() != consensus::kNoPeer; }));
  world.cluster.mute(world.leader, 0, 60'000 * kMs);
  world.send(world.leader, {"set", later, "1"});
  world.run_for(100 * kMs);
  world.cluster.crash(world.leader);
  BOOST_REQUIRE(world.replies.empty() && !world.exists(world.a));
  return !world.exists(later);
}

// A write to `a` fails, because its shard has no leader, or none after a crash. The write to `b` behind it succeeds.
bool error_leaves_before_later_write(bool leader_crashes) {
  World world;
  for (const SimulatedNode& node : world.cluster.nodes()) world.cluster.mute(node, 0, 60'000 * kMs);
  if (!leader_crashes) world.run_for(1000 * kMs);
  world.send(world.third, {"set", world.a, "1"}, {{.timeout_ms = 500}});
  world.send(world.third, {"set", world.b, "1"});
  world.run_for(20 * kMs);
  if (leader_crashes) world.cluster.crash(world.leader);
  const GroupMember& member = *world.other.member(1);
  BOOST_REQUIRE(world.cluster.step_until([&, before = member.next_number()] { return member.next_number() > before; }));
  const bool has_error = !world.replies.empty();
  BOOST_REQUIRE(world.cluster.step_until([&] { return world.replies.size() == 2; }));
  BOOST_TEST((world.replies[0].starts_with("-UNCERTAIN") && world.replies[1] == "+OK\r\n"), world.replies[0]);
  return has_error;
}

}  // namespace

BOOST_AUTO_TEST_CASE(the_error_of_a_write_leaves_before_a_later_write_starts) {
  for (const bool leader_crashes : {true, false})
    expect_rule([=] { return error_leaves_before_later_write(leader_crashes); }, TransactionMutant::kWritesPassErrors);
}

BOOST_FIXTURE_TEST_CASE(a_pipeline_at_a_node_without_leaders_can_be_repeated_whole, World) {
  cluster.isolate(third);
  run_for(1000 * kMs);
  for (const std::string& key : {a, b, a, b}) send(third, {"set", key, "1"}, {{.timeout_ms = 100}});
  BOOST_REQUIRE(cluster.step_until([&] { return replies.size() == 4; }));
  for (const std::string& reply : replies) BOOST_TEST(reply.starts_with("-CLUSTERDOWN"), reply);
}

BOOST_AUTO_TEST_CASE(a_script_writes_another_shard_only_after_earlier_writes_have_committed) {
  expect_rule(script_follows_uncommitted_write, TransactionMutant::kConvertedRequestsOvertake);
}

BOOST_AUTO_TEST_CASE(a_script_writes_another_shard_only_after_earlier_writes_have_their_quorum) {
  for (const Level level : {Level::kStrong, Level::kEventual}) {
    expect_rule([=] { return script_follows_write_that_lacks_its_quorum(level); },
                TransactionMutant::kConvertedRequestsOvertake);
  }
}

BOOST_AUTO_TEST_CASE(a_deposed_leader_forwards_a_write_only_after_earlier_ones_are_decided) {
  expect_rule(forwarded_write_follows_undecided_one, TransactionMutant::kOvertakesOwnLog);
}

BOOST_FIXTURE_TEST_CASE(a_script_without_writes_publishes_only_after_earlier_writes_have_committed, World) {
  BOOST_REQUIRE(!cluster.call(leader, {.client = 2, .commands = {{"subscribe", "news"}}}).starts_with('-'));
  bool has_message = false;
  cluster.enter(leader).listen(2, [&](const SimulatedReply& message) { has_message |= !message.connection_lost; });
  cluster.mute(leader, 0, 100 * kMs);
  send(leader, {"set", a, "1"});
  send(leader, {"eval", kPublishScript, "1", a});
  run_for(90 * kMs);
  BOOST_TEST(!has_message);
  BOOST_TEST(cluster.step_until([&] { return has_message && replies.size() == 2; }));
  cluster.crash(leader);  // ends the listener
}

BOOST_AUTO_TEST_CASE(the_notifications_of_a_key_keep_their_order_across_weak_levels) {
  SimulatedCluster::Options options{.small_limits = false};
  options.settings.pipeline_order = PipelineOrder::kKey;
  options.settings.notify_events = parse_event_flags("KA").value();
  SimulationObserver observer;
  std::vector<std::string> heard;
  SimulatedCluster cluster(1, options, observer);
  const SimulatedNode& node = cluster.nodes()[0];
  BOOST_REQUIRE(cluster.call(node, {.commands = {{"set", "other", "1"}}}) == "+OK\r\n");
  BOOST_REQUIRE(cluster.call(node, {.client = 2, .commands = {{"subscribe", "__keyspace@0__:k"}}}).starts_with('*'));
  cluster.enter(node).listen(2, [&heard](const SimulatedReply& message) {
    if (!message.connection_lost) heard.push_back(array_elements(message.bytes).at(2));
  });
  cluster.enter(node).submit({1, {{Level::kEventual}}, {{"set", "k", "1"}}}, [](const SimulatedReply&) {});
  BOOST_TEST(cluster.call(node, {1, {{Level::kLocal}}, {CommandWords{"del", "k"}}}) == ":1\r\n");
  BOOST_TEST(heard == (std::vector<std::string>{"set", "del"}), boost::test_tools::per_element());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
