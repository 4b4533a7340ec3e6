// STRONG reads at followers, in scripted situations of a simulated cluster. Each rule comes with the mutant that breaks
// it. The random runs of the other simulations include such reads too.

#include <boost/test/unit_test.hpp>
#include <optional>
#include <string>

#include "server/execution/reads/read_index_messages.h"
#include "server/shard/lock_gate.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(follower_read_simulation_test)

namespace {

constexpr consensus::Time kMs = consensus::kMillisecond;
constexpr std::string_view kOld = "$3\r\nold\r\n", kNew = "$3\r\nnew\r\n";

SimulatedCluster::Options calm_options(uint32_t shards, bool lease_reads) {
  SimulatedCluster::Options options{.small_limits = false, .link_delays = 0};
  options.settings.shards = shards;
  options.settings.stall_timeout_ms = 0;
  options.settings.follower_reads = true;
  options.settings.lease_reads = lease_reads;
  return options;
}

// Three nodes. Shard 0 has the key `key` with the value "old", and `follower` answers its reads.
struct World : SimulationObserver {
  explicit World(uint32_t shards = 1, bool lease_reads = true, uint64_t seed = 1)
      : cluster(seed, calm_options(shards, lease_reads), *this) {
    for (ShardId shard = 0; shard < shards; ++shard) {
      step_until([&] { return cluster.homes(shard)[0]->member(shard)->serves(); });
      BOOST_REQUIRE(call(*cluster.homes(shard)[0], {"set", cluster.keys(shard).key("k"), "old"}) == "+OK\r\n");
    }
    leader = cluster.homes(0)[0];
    third = shards > 1 ? cluster.homes(1)[0] : cluster.homes(0)[1];
    BOOST_REQUIRE(third != leader);
    follower = &cluster.nodes()[3 - leader->index - third->index];
    warm_up();
  }

  void step_until(absl::FunctionRef<bool()> condition) { BOOST_REQUIRE(cluster.step_until(condition)); }
  std::string call(const SimulatedNode& node, CommandWords words, Level level = Level::kStrong) {
    return cluster.call(node, {++clients, {{.level = level}}, {std::move(words)}, true});
  }
  uint64_t follower_reads() const { return follower->process->shard().stats().figures["follower_reads"]; }
  // Returns nullopt unless the follower has evaluated the command itself.
  std::optional<std::string> read_locally(CommandWords words) {
    const uint64_t before = follower_reads();
    std::string reply = call(*follower, std::move(words));
    return follower_reads() > before ? std::optional(std::move(reply)) : std::nullopt;
  }
  void warm_up() {
    const consensus::Time until = cluster.now() + 5000 * kMs;
    while (!read_locally({"exists", key})) BOOST_REQUIRE(cluster.now() < until);
  }

  SimulatedCluster cluster;
  const std::string key = cluster.keys(0).key("k");
  SimulatedNode* leader = nullptr;
  SimulatedNode* follower = nullptr;
  SimulatedNode* third = nullptr;
  uint64_t clients = 0;
};

void expect_rule(bool (*holds)(), FollowerReadMutant mutant) {
  BOOST_TEST(holds());
  const ActiveMutant switched_on(mutant);
  BOOST_TEST(!holds(), "the mutant is not caught");
}

bool lagging_follower_returns_new_value() {
  World world;
  world.cluster.mute(*world.follower, 0, 100 * kMs);
  BOOST_REQUIRE(world.call(*world.leader, {"set", world.key, "new"}) == "+OK\r\n");
  return world.call(*world.follower, {"get", world.key}) == kNew;
}

// The leader lacks a weak write that the follower has applied.
bool no_read_goes_back_behind_a_weak_write_in(uint64_t seed) {
  World world(1, true, seed);
  world.cluster.stall(*world.third, *world.leader, 80 * kMs);
  BOOST_REQUIRE(world.call(*world.third, {"set", world.key, "new"}, Level::kLocal) == "+OK\r\n");
  while (world.call(*world.follower, {"get", world.key}, Level::kLocal) != kNew) world.cluster.step();
  const std::string first = world.call(*world.follower, {"get", world.key});
  return first == kOld || world.call(*world.leader, {"get", world.key}) == kNew;
}

// With some seeds, the leader gets the write from the follower in time.
bool no_read_goes_back_behind_a_weak_write() {
  return std::ranges::all_of(std::array{1, 2, 3, 4, 5, 6}, no_read_goes_back_behind_a_weak_write_in);
}

// A transaction writes shard 0, and has finished reading shard 1. A write to shard 1 then comes after it, and so does
// any read that follows that write.
bool no_read_passes_an_open_transaction() {
  World world(2);
  const std::string other = world.cluster.keys(1).key("k");
  const auto is_locked = [&] { return world.third->process->shard(1).lock_gate().is_in_transaction({0, other}); };
  std::string transaction;
  world.cluster.enter(*world.leader)
      .submit({.client = ++world.clients, .commands = {{"set", world.key, "new"}, {"get", other}}},
              [&](const SimulatedReply& reply) { transaction = reply.bytes; });
  world.step_until(is_locked);
  world.step_until([&] { return !is_locked(); });
  world.cluster.stall_one_way(*world.third, *world.leader, 80 * kMs);  // the reader's confirmation is on its way
  BOOST_REQUIRE(world.call(*world.third, {"set", other, "new"}) == "+OK\r\n");
  BOOST_REQUIRE(transaction.empty());
  const std::string read = world.call(*world.follower, {"get", world.key});
  world.step_until([&] { return !transaction.empty(); });
  BOOST_REQUIRE_MESSAGE(transaction.ends_with(kOld), transaction);
  return read == kNew;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_follower_answers_with_the_latest_write) {
  for (const bool lease_reads : {true, false}) {
    World world(1, lease_reads);
    uint64_t local = 0;
    for (int i = 0; i < 10; ++i) {
      BOOST_REQUIRE(world.call(*world.third, {"set", world.key, std::to_string(i)}) == "+OK\r\n");
      const uint64_t before = world.follower_reads();
      BOOST_TEST(world.call(*world.follower, {"get", world.key}) == "$1\r\n" + std::to_string(i) + "\r\n");
      local += world.follower_reads() - before;
      if (world.follower_reads() == before) world.warm_up();
    }
    // The simulator delays a few Raft messages beyond the follower's patience. It then forwards the read.
    BOOST_TEST(local >= 8u);
  }
}

BOOST_AUTO_TEST_CASE(a_read_waits_for_its_index) {
  expect_rule(lagging_follower_returns_new_value, FollowerReadMutant::kDoesNotWaitForIndex);
}

BOOST_AUTO_TEST_CASE(an_unsettled_write_is_left_to_the_leader) {
  expect_rule(no_read_goes_back_behind_a_weak_write, FollowerReadMutant::kShowsUnsettledWrites);
}

BOOST_AUTO_TEST_CASE(locks_at_the_leader_stop_reads_at_followers) {
  expect_rule(no_read_passes_an_open_transaction, FollowerReadMutant::kIgnoresLocks);
}

BOOST_AUTO_TEST_CASE(weak_writes_to_other_keys_do_not_matter) {
  World world;
  BOOST_REQUIRE(world.call(*world.third, {"set", "other", "new"}, Level::kLocal) == "+OK\r\n");
  while (world.call(*world.follower, {"get", "other"}, Level::kLocal) != kNew) world.cluster.step();
  BOOST_TEST(world.read_locally({"get", world.key}).value_or("") == kOld);
  world.step_until([&] { return !world.follower->process->shard().replica().has_unsettled_writes(); });
  BOOST_TEST(world.read_locally({"get", "other"}).value_or("") == kNew);
}

BOOST_AUTO_TEST_CASE(ttls_follow_the_clock_of_the_leader) {
  for (const int64_t offset_ms : {-3'600'000, 3'600'000}) {
    World world;
    world.follower->wall_offset_ms += offset_ms;
    world.leader->process->shard().set_active_expiry(false);
    BOOST_REQUIRE(world.call(*world.leader, {"pexpire", world.key, "500"}) == ":1\r\n");
    const consensus::Time expired_at = world.cluster.now() + 510 * kMs;
    const int64_t left_ms = std::stoll(world.read_locally({"pttl", world.key}).value_or(":0").substr(1));
    BOOST_TEST((left_ms > 400 && left_ms <= 500), left_ms);
    world.step_until([&] { return world.cluster.now() > expired_at; });
    const uint64_t before = world.follower_reads();
    BOOST_TEST(world.call(*world.follower, {"get", world.key}) == "$-1\r\n");
    BOOST_TEST(world.follower_reads() == before, "the leader has to remove the key");
  }
}

BOOST_AUTO_TEST_CASE(a_follower_of_a_deposed_leader_returns_nothing_stale) {
  for (const bool lease_reads : {true, false}) {
    World world(1, lease_reads);
    world.cluster.mute(*world.leader, 0, 3000 * kMs);  // it still hears requests for a read index
    world.step_until([&] { return world.third->member()->serves() || world.follower->member()->serves(); });
    BOOST_REQUIRE(world.call(*world.third, {"set", world.key, "new"}) == "+OK\r\n");
    for (const SimulatedNode& node : world.cluster.nodes()) BOOST_TEST(world.call(node, {"get", world.key}) != kOld);
  }
}

BOOST_AUTO_TEST_CASE(malformed_messages_are_refused) {
  const auto is_valid = [](std::initializer_list<std::string_view> words) {
    return ReadIndexMessage::decode(words).ok();
  };
  std::string clock;
  Encoder out(clock);
  Clock().encode(out);
  BOOST_TEST(is_valid({"readindex", "1", "0", "ask", "7"}));
  BOOST_TEST(is_valid({"readindex", "1", "0", "grant", "7", "1", clock, "1", "5", "1000"}));
  BOOST_TEST(!is_valid({"readindex", "1", "0", "ask"}));
  BOOST_TEST(!is_valid({"readindex", "1", "0", "other", "7"}));
  BOOST_TEST(!is_valid({"readindex", "1", "0", "grant", "7", "1", "\xff", "1", "5", "1000"}));
  BOOST_TEST(!is_valid({"readindex", "1", "0", "grant", "7", "1", clock, "1", "5", "9223372036854775807"}));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
