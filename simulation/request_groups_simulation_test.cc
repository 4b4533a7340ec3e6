// A pipeline gets the same replies with groups as without, also if a fault meets it (docs/internals/model.md,
// "Groups").
#include <boost/test/unit_test.hpp>
#include <string>
#include <vector>

#include "base/mutant.h"
#include "base/random_testing.h"
#include "server/execution/forwarding/forwarder.h"
#include "server/execution/request_grouper.h"
#include "server/replication/shared_record.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(request_groups_simulation_test)

namespace {

constexpr consensus::Time kMs = consensus::kMillisecond;
constexpr consensus::Time kForGood = 60'000 * kMs;

using Commands = std::vector<CommandWords>;
using Replies = std::vector<std::string>;

struct Setup {
  uint64_t seed = 1;
  unsigned workers = 1;

  SimulatedCluster::Options options() const {
    SimulatedCluster::Options all{.small_limits = false, .link_delays = 0};
    all.settings.shards = 1;
    all.settings.io_threads = workers;
    all.settings.stall_timeout_ms = 100;
    return all;
  }
};

struct World : SimulationObserver {
  explicit World(const Setup& setup = {}) : cluster(setup.seed, setup.options(), *this) {
    await([this] { return leader.member()->serves(); });
    run_for(300 * kMs);
  }
  ~World() override {
    for (SimulatedNode& node : cluster.nodes()) cluster.crash(node);
  }

  void await(absl::FunctionRef<bool()> condition) { BOOST_REQUIRE(cluster.step_until(condition)); }
  void run_for(consensus::Time duration) {
    await([this, end = cluster.now() + duration] { return cluster.now() >= end; });
  }
  void send(const SimulatedNode& node, const Commands& pipeline) {
    expected += pipeline.size();
    for (const CommandWords& words : pipeline) {
      cluster.enter(node).submit({.commands = {words}},
                                 [this](const SimulatedReply& reply) { received.push_back(reply.bytes); });
    }
  }
  Replies replies() {
    await([this] { return received.size() == expected; });
    expected = 0;
    return std::exchange(received, {});
  }
  Replies call(const SimulatedNode& node, const Commands& pipeline) {
    send(node, pipeline);
    return replies();
  }
  consensus::Index last_entry() const { return leader.member()->group().log().last(); }

  SimulatedCluster cluster;
  SimulatedNode& leader = *cluster.homes()[0];
  SimulatedNode& follower = *cluster.homes()[1];
  SimulatedNode& third = *cluster.homes()[2];
  Replies received;
  size_t expected = 0;
};

constexpr uint64_t kKeys = 24;

std::string key_name(uint64_t number) { return "k" + std::to_string(number); }

// Most keys keep one type, so that few commands fail.
CommandWords random_command(Random& random, uint64_t keys_of_a_type) {
  const std::string text = std::to_string(random.below(100));
  const std::string a = key_name(random.below(keys_of_a_type));
  const std::string b = key_name(random.below(keys_of_a_type));
  const std::string list = key_name(kKeys / 2 + random.below(keys_of_a_type));
  const Commands choices = {{"set", a, text},
                            {"set", a, text, "nx"},
                            {"incr", a},
                            {"incr", a},
                            {"get", a},
                            {"getdel", a},
                            {"append", a, "1"},
                            {"mget", a, b},
                            {"mset", a, text, b, "7"},
                            {"del", a, list},
                            {"copy", a, b, "replace"},
                            {"rpush", list, text},
                            {"rpush", list, text, "x"},
                            {"lpop", list},
                            {"ltrim", list, "0", "3"},
                            {"object", "refcount", list},
                            {"lrange", list, "0", "-1"},
                            {"incr", list},
                            {"expire", a, "0"},
                            {"set", a, std::string(5000, '1')},
                            {"eval", "return redis.call('strlen', ARGV[1])", "0", a}};
  return choices[random.below(choices.size())];
}

Commands read_all_keys() {
  Commands reads;
  for (uint64_t key = 0; key < kKeys; ++key) {
    reads.push_back({"get", key_name(key)});
    reads.push_back({"lrange", key_name(key), "0", "-1"});
  }
  return reads;
}

Commands on_distinct_keys(size_t count, const std::string& command, const CommandWords& arguments = {}) {
  Commands commands;
  for (size_t key = 0; key < count; ++key) {
    CommandWords& words = commands.emplace_back(CommandWords{command, key_name(key)});
    words.insert(words.end(), arguments.begin(), arguments.end());
  }
  return commands;
}

enum class Fault : uint8_t { kNone, kNoneAtLeader, kCrash, kCrashBeforeAnswers, kBrokenLink, kHandover, kCount };

// Returns the replies to the pipeline, and then the content of the keys.
Replies play(const Setup& setup, const Commands& pipeline, Fault fault, consensus::Time delay) {
  World w(setup);
  if (fault == Fault::kCrashBeforeAnswers) w.cluster.stall_one_way(w.leader, w.follower, kForGood);
  w.send(fault == Fault::kNoneAtLeader ? w.leader : w.follower, pipeline);
  w.run_for(delay);
  if (fault == Fault::kCrash || fault == Fault::kCrashBeforeAnswers) w.cluster.crash(w.leader);
  if (fault == Fault::kHandover)
    w.cluster.call(w.leader, {.client = 2, .commands = {{"capstan", "transfer", "0", w.third.name}}});
  if (fault == Fault::kBrokenLink) {
    w.cluster.cut(w.leader.index, w.follower.index);
    w.run_for(2 * kMs);
    w.cluster.heal();
  }
  Replies all = w.replies();
  for (std::string& reply : w.call(w.third, read_all_keys())) all.push_back(std::move(reply));
  return all;
}

auto without_groups(const auto& run) {
  const ActiveMutant switched_on(GrouperMutant::kFormsNoGroups);
  return run();
}

bool all_begin_with(const Replies& replies, std::string_view prefix) {
  return std::ranges::all_of(replies, [prefix](const std::string& reply) { return reply.starts_with(prefix); });
}

}  // namespace

BOOST_AUTO_TEST_CASE(random_pipelines_get_the_replies_that_they_get_without_groups) {
  with_new_seeds({.sanitized = 1, .usual = 40}, [](uint64_t seed) {
    Random random(seed);
    Commands pipeline(20 + random.below(100));
    const uint64_t keys_of_a_type = 1 + random.below(random.below(2) == 0 ? 3 : kKeys / 2);
    for (CommandWords& words : pipeline) words = random_command(random, keys_of_a_type);
    const Replies right = without_groups([&] { return play({seed}, pipeline, Fault::kNone, 0); });
    for (uint8_t fault = 0; fault < static_cast<uint8_t>(Fault::kCount); ++fault) {
      const Setup setup{.seed = seed, .workers = 1 + static_cast<unsigned>(random.below(2))};
      const auto delay = static_cast<consensus::Time>(random.below(12)) * kMs / 2;
      const Replies got = play(setup, pipeline, static_cast<Fault>(fault), delay);
      const auto differing = std::ranges::mismatch(got, right).in1;
      BOOST_CHECK_MESSAGE(differing == got.end(), "seed " << seed << ", fault " << int{fault} << ": reply "
                                                          << differing - got.begin() << " differs");
    }
  });
}

BOOST_AUTO_TEST_CASE(commands_share_entries_within_limits) {
  const auto entries_for = [](const Commands& pipeline, bool at_leader) {
    World w;
    const consensus::Index before = w.last_entry();
    BOOST_TEST(all_begin_with(w.call(at_leader ? w.leader : w.follower, pipeline), ":"));
    return w.last_entry() - before;
  };
  for (const bool at_leader : {false, true}) {
    BOOST_TEST(entries_for(on_distinct_keys(16, "incr"), at_leader) == 1U);
    BOOST_TEST(without_groups([&] { return entries_for(on_distinct_keys(16, "incr"), at_leader); }) == 16U);
    BOOST_TEST(entries_for(on_distinct_keys(100, "incr"), at_leader) == 2U);
    BOOST_TEST(entries_for(on_distinct_keys(16, "rpush", {std::string(3000, 'x')}), at_leader) == 3U);
    BOOST_TEST(entries_for(on_distinct_keys(16, "rpush", {std::string(5000, 'x')}), at_leader) == 16U);
    BOOST_TEST(entries_for({{"incr", "a"}, {"incr", "b"}, {"incr", "a"}, {"incr", "c"}}, at_leader) == 1U);
    BOOST_TEST(entries_for({{"incr", "a"}, {"exists", "b"}, {"incr", "a"}}, at_leader) == 2U);
    BOOST_TEST(entries_for({{"incr", "a"}, {"exists", "a"}, {"incr", "a"}}, at_leader) == 1U);
    BOOST_TEST(entries_for(Commands(64, {"incr", "a"}), at_leader) == 2U);
    BOOST_TEST(entries_for(Commands(4, {"rpush", "a", std::string(3000, 'x')}), at_leader) == 4U);
    BOOST_TEST(entries_for({{"incr", "a"}, {"exists", "b"}, {"incr", "c"}}, at_leader) == 1U);
  }
}

BOOST_AUTO_TEST_CASE(mutant_keeps_a_record_open_for_a_command_on_one_of_its_keys) {
  for (const SharedRecordMutant mutant : {SharedRecordMutant::kNone, SharedRecordMutant::kIgnoresRepeatedKeys}) {
    const ActiveMutant switched_on(mutant);
    World w;
    Commands pipeline = on_distinct_keys(16, "incr");
    pipeline.push_back({"exists", key_name(12)});
    const Replies replies = w.call(w.follower, pipeline);
    BOOST_TEST((replies.back() == ":1\r\n") == (mutant == SharedRecordMutant::kNone));
  }
}

BOOST_AUTO_TEST_CASE(mutant_does_not_split_the_groups_of_a_lost_leader) {
  for (const ForwarderMutant mutant : {ForwarderMutant::kNone, ForwarderMutant::kKeepsGroups}) {
    const ActiveMutant switched_on(mutant);
    const Replies replies = play({}, on_distinct_keys(kKeys, "incr"), Fault::kCrashBeforeAnswers, 50 * kMs);
    const Replies counted(replies.begin(), replies.begin() + kKeys);
    BOOST_TEST(all_begin_with(counted, ":1\r\n") == (mutant == ForwarderMutant::kNone));
  }
}

BOOST_AUTO_TEST_CASE(large_pops_keep_their_elements_in_a_failover) {
  const std::string element(100'000, 'x');
  World w;
  w.call(w.follower, on_distinct_keys(16, "rpush", {element}));
  w.cluster.stall_one_way(w.leader, w.follower, kForGood);
  w.send(w.follower, on_distinct_keys(16, "lpop"));
  w.run_for(50 * kMs);
  w.cluster.crash(w.leader);
  BOOST_TEST(all_begin_with(w.replies(), "$100000\r\n" + element));
}

BOOST_AUTO_TEST_CASE(each_request_gets_its_own_error_without_a_majority) {
  const Commands pipeline = {{"incr", "a"}, {"incr", "b"}, {"get", "a"}, {"set", "a", "2", "nx"}, {"incr", "c"}};
  for (const bool at_leader : {false, true}) {
    const auto call = [&] {
      World w;
      w.cluster.crash(w.third);
      w.cluster.mute(w.leader, 0, kForGood);
      return w.call(at_leader ? w.leader : w.follower, pipeline);
    };
    const Replies errors = call();
    BOOST_TEST(errors == without_groups(call), boost::test_tools::per_element());
    BOOST_TEST(all_begin_with(errors, "-"));
  }
}

BOOST_AUTO_TEST_CASE(a_deposed_leader_tells_each_request_that_it_had_no_effect) {
  World w;
  w.cluster.mute(w.leader, 0, 1500 * kMs);
  BOOST_TEST(all_begin_with(w.call(w.leader, on_distinct_keys(16, "incr")), "-TRYAGAIN"));
  BOOST_TEST(all_begin_with(w.call(w.third, on_distinct_keys(16, "exists")), ":0"));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
