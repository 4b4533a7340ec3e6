// Forwarded commands whose answers are lost, in scripted situations of a simulated cluster. Each rule of
// docs/internals/model.md, "Lost calls", has a situation that fails with its mutant.

#include <array>
#include <boost/test/unit_test.hpp>
#include <string>
#include <vector>

#include "base/mutant.h"
#include "server/execution/forwarding/forwarder.h"
#include "server/replication/history/catch_up.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(forwarding_simulation_test)

namespace {

constexpr consensus::Time kMs = consensus::kMillisecond;
constexpr consensus::Time kForGood = 60'000 * kMs;

struct Setup {
  unsigned nodes = 3;
  uint32_t replicas = 3;
  uint64_t log_bytes = 0;
  consensus::Time fixed_delay = 0;  // with one, Raft messages keep their order with all others
  std::string_view host_name = "localhost";

  SimulatedCluster::Options options() const {
    SimulatedCluster::Options all{
        .nodes = nodes, .replicas = replicas, .log_bytes = log_bytes, .small_limits = log_bytes != 0, .link_delays = 0};
    all.fixed_delay = fixed_delay;
    all.settings.shards = 2;
    all.settings.announce_hostname = host_name;
    all.settings.follower_reads = false;
    all.settings.stall_timeout_ms = 100;
    return all;
  }
};

// `leader` leads the shard of `a` and `c`, and `other` that of `b`. The client is at `caller`, which leads neither.
struct World : SimulationObserver {
  explicit World(const Setup& setup = {}) : cluster(1, setup.options(), *this) {
    for (ShardId shard = 0; shard < 2; ++shard) await([&] { return cluster.homes(shard)[0]->member(shard)->serves(); });
    BOOST_REQUIRE(&leader != &other);
    run_for(300 * kMs);
  }
  ~World() override {
    for (SimulatedNode& node : cluster.nodes()) cluster.crash(node);
  }

  // It has no replica of the first shard, if there is such a node.
  SimulatedNode& choose_caller() {
    const auto rank = [this](const auto& node) {
      return std::pair(&node == &leader || &node == &other, node.is_home());
    };
    return *std::ranges::min_element(cluster.nodes(), {}, rank);
  }
  void await(absl::FunctionRef<bool()> condition) { BOOST_REQUIRE(cluster.step_until(condition)); }
  void run_for(consensus::Time duration) {
    await([this, end = cluster.now() + duration] { return cluster.now() >= end; });
  }
  // Sends a pipeline, and gives it time to commit.
  void send(const std::vector<CommandWords>& pipeline) {
    for (const CommandWords& words : pipeline) {
      ++unanswered;
      cluster.enter(caller).submit({.commands = {words}}, [this](const SimulatedReply& reply) {
        --unanswered;
        received += reply.bytes;
      });
    }
    run_for(pause);
  }
  std::string replies() {
    await([this] { return unanswered == 0; });
    return std::exchange(received, {});
  }
  std::string ask(const CommandWords& words) { return cluster.call(other, {++clients, {}, {words}, true}); }
  void hold_answers() { cluster.stall_one_way(leader, caller, kForGood); }
  void break_link() {
    cluster.cut(leader.index, caller.index);
    run_for(2 * kMs);
    cluster.heal();
    cluster.stall(leader, caller, 0);
  }
  // The leader commits the pipeline, and crashes before its answers arrive.
  std::string across_crash(const std::vector<CommandWords>& pipeline) {
    hold_answers();
    send(pipeline);
    BOOST_REQUIRE(received.empty());
    cluster.crash(leader);
    return replies();
  }
  // The size of the leader's entries from that index on.
  uint64_t logged_bytes(consensus::Index first) const {
    const consensus::Log& log = leader.member()->group().log();
    uint64_t bytes = 0;
    for (consensus::Index index = first; index <= log.last(); ++index) bytes += log.bytes_at(index);
    return bytes;
  }
  // Afterwards no replica but `absent` has the entries from before.
  void cut_logs(const SimulatedNode* absent = nullptr) {
    const consensus::Index last = leader.member()->applied();
    const auto has_it = [=](const SimulatedNode* node) {
      return node != absent && node->member()->group().log().base() <= last;
    };
    while (std::ranges::any_of(cluster.homes(), has_it)) ask({"set", c, std::string(100'000, 'x')});
    run_for(250 * kMs);
  }

  SimulatedCluster cluster;
  const std::string a = cluster.keys(0).key("a");
  const std::string b = cluster.keys(1).key("b");
  const std::string c = cluster.keys(0).key("c");
  SimulatedNode& leader = *cluster.homes(0)[0];
  SimulatedNode& other = *cluster.homes(1)[0];
  SimulatedNode& caller = choose_caller();
  consensus::Time pause = 150 * kMs;
  std::string received;
  size_t unanswered = 0;
  int messages = 0;
  uint64_t clients = 2;
};

// The result of `play` begins with `right`, but not with the mutant.
template <typename Mutant>
void expect_rule(Mutant mutant, const std::string& right, absl::FunctionRef<std::string(World&)> play,
                 const Setup& setup = {}) {
  for (const Mutant each : {Mutant::kNone, mutant}) {
    const ActiveMutant switched_on(each);
    World world(setup);
    const std::string result = play(world);
    BOOST_TEST(result.starts_with(right) == (each == Mutant::kNone),
               "mutant " << static_cast<int>(each) << ": " << result.substr(0, 200));
  }
}

constexpr size_t kTooLarge = 1'200'000;  // for a receipt

std::string bulk_reply(const std::string& value) {
  return "$" + std::to_string(value.size()) + "\r\n" + value + "\r\n";
}

// After TRYAGAIN some clients would repeat the whole pipeline, and with it the write.
constexpr const char* kLostRead =
    "-UNCERTAIN a later write of this pipeline may take effect, although this command failed";

}  // namespace

BOOST_AUTO_TEST_CASE(a_committed_write_gets_its_reply_from_the_log) {
  for (const unsigned nodes : {3U, 5U}) {
    expect_rule(ReceiptMutant::kIgnoresReceipts, ":1\r\n:2\r\n$1\r\n2\r\n",
                [](World& w) {
                  return w.across_crash({{"incr", w.a}, {"incr", w.a}, {"get", w.a}});
                },
                {.nodes = nodes});
  }
}

BOOST_AUTO_TEST_CASE(a_call_survives_two_failovers_in_a_row) {
  World w({.nodes = 7, .replicas = 5});
  BOOST_REQUIRE(!w.caller.is_home());
  w.hold_answers();
  w.send({{"incr", w.a}});
  w.cluster.stall(w.leader, w.caller, kForGood);
  w.send({{"incr", w.a}});
  w.cluster.crash(w.leader);
  w.await([&] { return w.cluster.any_leader() != nullptr; });
  SimulatedNode& second = *w.cluster.any_leader();
  w.await([&] { return w.caller.process->executors()[0]->shards().leader_of(0) == second.name; });
  w.cluster.stall_one_way(second, w.caller, kForGood);
  w.run_for(w.pause);
  BOOST_REQUIRE(w.received.empty() && w.cluster.call(second, {.commands = {{"get", w.a}}}) == "$1\r\n2\r\n");
  w.cluster.crash(second);
  BOOST_TEST(w.replies() == ":1\r\n:2\r\n");
}

BOOST_AUTO_TEST_CASE(a_script_that_only_publishes_does_so_once) {
  const auto play = [](World& w, bool reaches_subscriber) {
    const std::string script = "redis.call('publish', 'news', 'x') return 7";
    w.ask({"script", "load", script});
    const SimulatedNode& node = reaches_subscriber ? w.other : w.caller;
    w.cluster.call(node, {.client = 2, .commands = {CommandWords{"subscribe", "news"}}});
    w.cluster.enter(node).listen(2, [&w](const SimulatedReply& message) { w.messages += message.failed() ? 0 : 1; });
    BOOST_TEST(w.across_crash({{"eval", script, "1", w.a}}) == ":7\r\n");
    w.run_for(w.pause);
    return std::to_string(w.messages);
  };
  expect_rule(ReceiptMutant::kPublishesWithoutRecord, "1", [&](World& w) { return play(w, true); });
  expect_rule(ReceiptMutant::kRepeatsMessages, "1", [&](World& w) { return play(w, true); });
  expect_rule(ReceiptMutant::kDropsMessages, "1", [&](World& w) { return play(w, false); });
}

BOOST_AUTO_TEST_CASE(a_leader_that_is_elected_again_refuses_the_calls_of_its_earlier_term) {
  expect_rule(ReceiptMutant::kIgnoresTerms, "$1\r\n1\r\n", [](World& w) {
    w.cluster.stall(w.leader, w.caller, kForGood);
    w.cluster.mute(w.leader, 0, kForGood);
    w.send({{"incr", w.a}});
    BOOST_TEST(w.replies() == ":1\r\n");
    w.cluster.mute(w.leader, 0, 0);
    w.run_for(w.pause);
    w.await([&w] { return w.leader.member()->serves(); });
    w.cluster.stall(w.leader, w.caller, 0);
    w.run_for(w.pause);
    return w.ask({"get", w.a});
  });
}

BOOST_AUTO_TEST_CASE(after_a_broken_link_a_call_waits_for_its_earlier_copy) {
  expect_rule(ReceiptMutant::kPassesEarlierCopies, "$1\r\n4\r\n", [](World& w) {
    // The first write goes alone, and the others follow as a run.
    w.pause = 0;
    for (int i = 0; i < 4; ++i) w.send({{"incr", w.a}, {"incr", w.b}});
    w.await([&w] {
      bool has_run = false;
      w.leader.process->for_each_attempt([&has_run](const TransactionAttempt&) { has_run = true; });
      return has_run;
    });
    w.cluster.stall(w.leader, w.other, 30 * kMs);
    w.break_link();
    w.replies();
    return w.ask({"get", w.b});
  });
}

BOOST_AUTO_TEST_CASE(a_receipt_counts_once_it_has_committed) {
  expect_rule(ReceiptMutant::kTrustsUncommittedReceipts, "$1\r\n1\r\n",
              [](World& w) {
                w.pause = 5 * kMs;
                w.cluster.mute(w.leader, 0, kForGood);
                w.send({{"incr", w.a}});
                w.break_link();
                w.run_for(50 * kMs);
                w.cluster.crash(w.leader);
                BOOST_TEST(w.replies() == ":1\r\n");
                return w.ask({"get", w.a});
              },
              {.nodes = 5});
}

BOOST_AUTO_TEST_CASE(a_write_carries_the_replies_of_earlier_calls_without_a_record) {
  const auto play = [](World& w) { return w.across_crash({{"llen", w.a}, {"lpop", w.a}, {"rpush", w.a, "x"}}); };
  expect_rule(ReceiptMutant::kOmitsEarlierReplies, ":0\r\n$-1\r\n:1\r\n", play);
  expect_rule(ForwarderMutant::kRepeatsOvertakenReads, ":0\r\n$-1\r\n:1\r\n", play);
}

BOOST_AUTO_TEST_CASE(a_large_read_is_repeated_only_if_its_reply_is_the_same) {
  const std::string value(kTooLarge, 'x');
  expect_rule(ReceiptMutant::kIgnoresHashes, bulk_reply(value) + kLostRead, [&value](World& w) {
    w.ask({"mset", w.a, value, w.c, value});
    w.hold_answers();
    w.send({{"get", w.c}, {"get", w.a}, {"incr", w.cluster.keys(0).key("d")}});
    w.ask({"del", w.a});
    return w.across_crash({});
  });
}

BOOST_AUTO_TEST_CASE(a_write_without_an_effect_gets_none_when_it_is_repeated_for_its_large_reply) {
  const std::string value(kTooLarge, 'x');
  expect_rule(ReceiptMutant::kKeepsRepeatedEffects, ":1\r\n", [&](World& w) {
    const std::string script = "redis.call('lpop', '" + w.c + "') return redis.call('get', KEYS[1])";
    w.ask({"script", "load", script});
    w.ask({"set", w.a, value});
    BOOST_TEST(w.across_crash({{"eval", script, "1", w.a}, {"rpush", w.c, "x"}}) == bulk_reply(value) + ":1\r\n");
    return w.ask({"llen", w.c});
  });
}

BOOST_FIXTURE_TEST_CASE(a_deep_pipeline_of_writes_without_an_effect_is_recovered, World) {
  ask({"set", a, std::string(3000, 'x')});
  std::vector<CommandWords> pipeline(300, {"getex", a});
  pipeline.push_back({"incr", c});
  BOOST_TEST(across_crash(pipeline).find('-') == std::string::npos);
}

// If both clients missed the other's write, no order of the four commands would explain that.
BOOST_AUTO_TEST_CASE(a_read_is_not_answered_before_an_earlier_write_that_may_run_again) {
  expect_rule(ReceiptMutant::kAnswersOutOfOrder, ":1\r\n:1\r\n",
              [](World& w) {
                w.pause = 10 * kMs;
                w.cluster.mute(w.leader, 0, kForGood);
                w.send({{"incr", w.a}, {"exists", w.c}});
                w.cluster.isolate(w.caller);
                w.cluster.crash(w.leader);
                BOOST_REQUIRE(w.ask({"incr", w.c}) == ":1\r\n" && w.ask({"exists", w.a}) == ":0\r\n");
                w.cluster.heal();
                return w.replies();
              },
              {.nodes = 5});
}

BOOST_AUTO_TEST_CASE(a_transaction_has_its_receipt_at_its_home_although_only_another_shard_writes) {
  expect_rule(ReceiptMutant::kDecidesElsewhere, ":1\r\n", [](World& w) {
    const std::string script = "return redis.call('incr', KEYS[2])";
    w.ask({"script", "load", script});
    return w.across_crash({{"eval", script, "2", w.a, w.b}});
  });
}

BOOST_AUTO_TEST_CASE(a_recovered_transaction_replies_when_all_its_shards_have_committed) {
  expect_rule(ReceiptMutant::kSkipsCommits, "+OK\r\n:2\r\n", [](World& w) {
    w.pause = 0;
    const consensus::Index decision = w.leader.member()->next_number();
    w.send({{"mset", w.a, "1", w.b, "1"}, {"consistency", "local", "incr", w.b}});
    w.await([&] { return w.leader.member()->next_number() > decision; });
    w.cluster.stall(w.leader, w.other, kForGood);
    w.await([&] { return w.leader.member()->applied() >= decision; });
    w.cluster.mute(w.caller, 1, 1000 * kMs);
    w.cluster.crash(w.leader);
    return w.replies();
  });
}

BOOST_AUTO_TEST_CASE(the_outcome_is_uncertain_if_the_log_does_not_reach_back) {
  expect_rule(ReceiptMutant::kGuessesBeyondLog, "-UNCERTAIN",
              [](World& w) {
                w.hold_answers();
                w.send({{"incr", w.a}});
                w.cut_logs();
                return w.across_crash({});
              },
              {.log_bytes = 1 << 20});
}

BOOST_AUTO_TEST_CASE(a_blocked_pop_may_wait_longer_than_the_log_reaches_back) {
  expect_rule(ReceiptMutant::kReportsNothing, "$3\r\njob",
              [](World& w) {
                w.send({{"blmove", w.a, w.a, "left", "left", "0"}});
                w.cut_logs();
                w.cluster.crash(w.leader);
                w.ask({"rpush", w.a, "job"});
                return w.replies();
              },
              {.log_bytes = 1 << 20});
}

BOOST_AUTO_TEST_CASE(a_write_that_waits_for_its_quorum_is_not_reported_as_answered) {
  expect_rule(ReceiptMutant::kReportsHeldCalls, ":1\r\n", [](World& w) {
    w.cluster.stall(w.leader, w.other, 600 * kMs);
    w.send({{"consistency", "strong", "w", "all", "incr", w.a}});
    w.run_for(250 * kMs);
    BOOST_REQUIRE(w.received.empty());
    w.break_link();
    return w.replies();
  });
}

BOOST_AUTO_TEST_CASE(a_pop_gets_an_element_of_up_to_one_mebibyte) {
  const std::string element(1 << 20, 'x');
  for (size_t form = 0; form < 4; ++form) {
    World w;
    const CommandWords pops[] = {{"blpop", w.a, "0"},
                                 {"consistency", "strong", "once", "token", "blpop", w.a, "0"},
                                 {"blpop", w.a, w.b, "0"},
                                 {"lmove", w.a, w.b, "left", "left"}};
    w.ask({"rpush", w.a, element, "next"});
    BOOST_TEST(w.across_crash({pops[form]}).ends_with(bulk_reply(element)), "form " << form);
    BOOST_TEST(w.ask({"llen", w.a}) == ":1\r\n");
  }
}

BOOST_AUTO_TEST_CASE(large_receipts_push_only_older_large_receipts_out_of_the_log) {
  World w({.log_bytes = 256 << 10});
  const std::string element(70'000, 'x');
  const CommandWords pop{"lpop", w.a};
  for (int i = 0; i < 30; ++i) w.ask({"rpush", w.a, element});
  w.run_for(250 * kMs);
  w.hold_answers();
  w.send({{"incr", w.c}, pop});
  for (int i = 0; i < 27; ++i) w.ask(pop);
  const std::string replies = w.across_crash({pop});
  BOOST_TEST(replies.starts_with(":1\r\n" + std::string(kOmittedReply)), replies.substr(0, 100));
  BOOST_TEST(replies.ends_with(bulk_reply(element)));
  BOOST_TEST(w.other.member()->group().log().bytes() < 1'300'000U);
}

BOOST_AUTO_TEST_CASE(a_read_gets_its_reply_although_the_data_has_changed) {
  for (const size_t size : {60UL, 10'000UL, 1UL << 20}) {
    for (const bool by_other_client : {false, true}) {
      World w;
      const std::string element(size, 'x');
      w.ask({"rpush", w.a, element});
      w.hold_answers();
      w.send({{"incr", w.c}, {"lrange", w.a, "0", "-1"}, {"del", by_other_client ? w.c : w.a}});
      w.ask({"del", w.a});
      const std::string replies = w.across_crash({});
      if (by_other_client && size > 10'000) {
        BOOST_TEST((replies.starts_with(std::string(":1\r\n") + kLostRead) && replies.ends_with(":1\r\n")),
                   replies.substr(0, 200));
      } else {
        BOOST_TEST((replies == ":1\r\n*1\r\n" + bulk_reply(element) + ":1\r\n"));
      }
    }
  }
}

BOOST_FIXTURE_TEST_CASE(a_run_recovers_its_large_reads_and_pops, World) {
  const std::string element(70'000, 'x');
  const std::string largest(kTooLarge, 'y');
  ask({"rpush", a, element, largest});
  pause = 0;
  for (int i = 0; i < 4; ++i) send({{"incr", c}, {"incr", b}});
  send({{"lpop", a}, {"lindex", a, "0"}, {"incr", b}, {"del", a}});
  await([this] {
    bool has_run = false;
    leader.process->for_each_attempt([&has_run](const TransactionAttempt&) { has_run = true; });
    return has_run;
  });
  hold_answers();
  run_for(150 * kMs);
  BOOST_REQUIRE(ask({"exists", a}) == ":0\r\n");
  received.clear();
  BOOST_TEST(across_crash({}).ends_with(bulk_reply(element) + bulk_reply(largest) + ":5\r\n:1\r\n"));
}

BOOST_AUTO_TEST_CASE(beyond_the_budget_only_reads_of_written_keys_are_logged) {
  const std::string value(500'000, 'x');
  expect_rule(ReceiptMutant::kIgnoresWrittenKeys, bulk_reply(value), [&value](World& w) {
    w.ask({"set", w.a, value});
    return w.across_crash({{"get", w.a}, {"incr", w.c}, {"del", w.a}});
  });
}

namespace {

// Sends reads of that many values, and then the writes that destroy them. Returns the right replies.
std::string read_and_destroy(World& w, size_t count, size_t size, const CommandWords& destroy_all = {}) {
  std::vector<CommandWords> pipeline;
  std::string replies;
  CommandWords load{"mset"};
  for (size_t i = 0; i < count; ++i) {
    const std::string key = w.cluster.keys(0).key("k" + std::to_string(i));
    const std::string value(size, static_cast<char>('a' + i % 26));
    load.insert(load.end(), {key, value});
    pipeline.push_back({"get", key});
    replies += bulk_reply(value);
  }
  w.ask(load);
  for (size_t i = 0; i < (destroy_all.empty() ? count : 1); ++i) {
    pipeline.push_back(destroy_all.empty() ? CommandWords{"del", pipeline[i][1]} : destroy_all);
    replies += ":1\r\n";
  }
  w.hold_answers();
  w.send(pipeline);
  return replies;
}

}  // namespace

BOOST_AUTO_TEST_CASE(replies_that_later_writes_destroy_survive_whatever_their_number_and_size) {
  for (const auto& [count, size] : {std::pair(300UL, 200UL), {100UL, 7000UL}, {600UL, 7900UL}, {2UL, kTooLarge}}) {
    World w;
    const std::string right = read_and_destroy(w, count, size);
    BOOST_TEST((w.across_crash({}) == right), count << " values of " << size << " bytes");
  }
}

BOOST_AUTO_TEST_CASE(a_write_waits_for_the_replies_that_its_record_cannot_carry) {
  const auto outcome = [](bool is_right) { return is_right ? "right" : "wrong"; };
  expect_rule(ReceiptMutant::kDestroysUnloggedReplies, "right", [&](World& w) {
    const std::string script = "return redis.call('del', '" + w.cluster.keys(0).key("k0") + "')";
    w.ask({"script", "load", script});
    const std::string right = read_and_destroy(w, 1, kTooLarge, {"eval", script, "1", w.c});
    return outcome(w.across_crash({}) == right);
  });
  expect_rule(ReceiptMutant::kKeepsCallsOfLostLink, "right", [&](World& w) {
    const std::string right = read_and_destroy(w, 1, kTooLarge);
    w.break_link();
    return outcome(w.replies() == right);
  });
}

BOOST_FIXTURE_TEST_CASE(a_write_that_has_waited_for_a_reply_runs_once_it_has_arrived, World) {
  const std::string right = read_and_destroy(*this, 1, kTooLarge);
  BOOST_TEST(ask({"exists", cluster.keys(0).key("k0")}) == ":1\r\n");
  cluster.stall_one_way(leader, caller, 0);
  run_for(20 * kMs);
  BOOST_TEST((received == right));
}

// The connection always has calls unanswered, so only the acknowledgements tell the leader what has arrived.
BOOST_AUTO_TEST_CASE(replies_that_have_long_arrived_are_not_logged) {
  World w({.fixed_delay = 2 * kMs});
  const auto key = [&w](int i) { return w.cluster.keys(0).key("k" + std::to_string(i)); };
  constexpr int kKeys = 200;
  CommandWords load{"mset"};
  for (int i = 0; i < kKeys; ++i) load.insert(load.end(), {key(i), std::string(5000, 'x')});
  w.ask(load);
  w.pause = kMs;
  for (int i = 0; i < kKeys; ++i) w.send({{"get", key(i)}, {"expire", key(i), "60"}});
  const consensus::Index first = w.leader.member()->next_number();
  for (int i = 0; i < kKeys / 2; ++i) w.send({{"del", key(i)}});
  w.replies();
  BOOST_TEST(w.logged_bytes(first) < 50'000U);
}

BOOST_AUTO_TEST_CASE(a_large_read_is_logged_only_before_a_write_that_can_change_its_value) {
  const std::string value(50'000, 'x');
  for (size_t form = 0; form < 16; ++form) {
    World w;
    const std::string tomorrow = std::to_string(w.cluster.true_wall_ms() / 1000 + 86'400);
    const std::pair<CommandWords, bool> writes[] = {
        {{"expire", w.a, "60"}, false},
        {{"pexpire", w.a, "60000", "xx"}, false},
        {{"expireat", w.a, tomorrow}, false},
        {{"persist", w.a}, false},
        {{"hexpire", w.a, "60", "fields", "1", "f"}, false},
        {{"incr", w.c}, false},
        {{"expire", w.a, "0"}, true},
        {{"pexpire", w.a, "60"}, true},
        {{"pexpireat", w.a, tomorrow}, true},
        {{"hpexpire", w.a, "60", "fields", "1", "f"}, true},
        {{"hset", w.a, "f", "v"}, true},
        {{"del", w.a}, true},
        {{"eval", "redis.call('incr', KEYS[1])", "1", w.c}, false},
        {{"eval", "redis.call('del', ARGV[1])", "1", w.c, w.a}, true},
        {{"eval", "redis.call('del', '" + w.a + "')", "1", w.c}, true},
        {{"copy", w.a, w.c}, true}};  // the record has the value, but no receipt has
    w.ask({"hset", w.a, "f", value});
    w.ask({"expire", w.a, "1000"});
    const consensus::Index first = w.leader.member()->next_number();
    w.hold_answers();
    w.send({{"hget", w.a, "f"}, writes[form].first});
    const uint64_t copies = w.logged_bytes(first) / value.size();
    BOOST_TEST(copies == (writes[form].second ? 1U : 0U), "form " << form);
    const std::string replies = w.across_crash({});
    BOOST_TEST(replies.starts_with(bulk_reply(value)), "form " << form << ": " << replies.substr(0, 200));
  }
}

BOOST_AUTO_TEST_CASE(a_short_ttl_counts_as_a_deletion) {
  const std::string value(50'000, 'x');
  expect_rule(ReceiptMutant::kTakesAnyTtlForRenewal, bulk_reply(value), [&value](World& w) {
    w.ask({"set", w.a, value});
    return w.across_crash({{"get", w.a}, {"pexpire", w.a, "100"}});
  });
}

BOOST_FIXTURE_TEST_CASE(a_small_read_before_an_unlock_survives_although_renewals_have_spent_the_budget, World) {
  const std::string value(1000, 'x');
  ask({"mset", a, value, c, "locked"});
  const consensus::Index first = leader.member()->next_number();
  pause = 0;
  for (int i = 0; i < 1000; ++i) send({{"get", a}, {"expire", a, "60"}});
  replies();
  BOOST_TEST(logged_bytes(first) < 400'000U);
  pause = 150 * kMs;
  hold_answers();
  send({{"get", a}, {"del", c}});
  ask({"set", a, "of the next holder"});
  BOOST_TEST((across_crash({}) == bulk_reply(value) + ":1\r\n"));
}

BOOST_FIXTURE_TEST_CASE(a_write_with_a_very_large_reply_says_that_it_was_executed, World) {
  ask({"rpush", a, std::string(kTooLarge, 'x'), "next"});
  BOOST_TEST(across_crash({{"lpop", a}, {"llen", a}}) == std::string(kOmittedReply) + ":1\r\n");
}

BOOST_FIXTURE_TEST_CASE(a_lost_write_is_uncertain_while_there_is_no_majority, World) {
  cluster.crash(other);
  BOOST_TEST(across_crash({{"incr", a}}).starts_with("-UNCERTAIN"));
}

// ---- LOCAL reads after a forwarded write

BOOST_AUTO_TEST_CASE(a_follower_applies_a_write_before_it_passes_on_the_reply) {
  expect_rule(LocalReadMutant::kIgnoresCommits, "0 stale",
              [](World& w) {
                int stale = 0;
                for (int i = 10; i < 40; ++i) {
                  w.cluster.call(w.caller, {.commands = {{"set", w.a, std::to_string(i)}}});
                  stale += w.cluster.call(w.caller, {2, {{Level::kLocal}}, {{"get", w.a}}}) !=
                           "$2\r\n" + std::to_string(i) + "\r\n";
                }
                return std::to_string(stale) + " stale";
              },
              {.fixed_delay = kMs});
}

BOOST_AUTO_TEST_CASE(a_local_read_sees_its_connections_writes_although_entries_are_late) {
  expect_rule(LocalReadMutant::kNeverWaits, "0 stale", [](World& w) {
    Random random(1);
    int stale = 0;
    for (int i = 10; i < 70; ++i) {
      const std::string value = std::to_string(i);
      const bool is_first = random.chance(0.5);
      const std::string& key = is_first ? w.a : w.b;
      w.cluster.mute(w.caller, is_first ? 0 : 1, static_cast<consensus::Time>(random.below(30)) * kMs);
      const CommandWords write =
          random.chance(0.5) ? CommandWords{"set", key, value} : CommandWords{"mset", w.a, value, w.b, value};
      BOOST_REQUIRE(w.cluster.call(w.caller, {.commands = {write}}) == "+OK\r\n");
      stale += w.cluster.call(w.caller, {1, {{Level::kLocal}}, {{"get", key}}}) != "$2\r\n" + value + "\r\n";
    }
    return std::to_string(stale) + " stale";
  });
}

BOOST_AUTO_TEST_CASE(a_local_read_does_not_wait_at_a_replica_that_is_cut_off) {
  expect_rule(LocalReadMutant::kWaitsWhenCutOff, "at once $-1", [](World& w) {
    w.cluster.mute(w.caller, 0, kForGood);
    BOOST_REQUIRE(w.cluster.call(w.caller, {.commands = {{"set", w.a, "1"}}}) == "+OK\r\n");
    BOOST_TEST(w.cluster.call(w.caller, {1, {{.level = Level::kLocal, .timeout_ms = 5}}, {{"get", w.a}}}) == "$-1\r\n");
    w.cluster.isolate(w.caller);
    w.run_for(200 * kMs);
    const consensus::Time start = w.cluster.now();
    const std::string reply = w.cluster.call(w.caller, {1, {{Level::kLocal}}, {{"get", w.a}}});
    return (w.cluster.now() - start < 5 * kMs ? "at once " : "late ") + reply;
  });
}

// ---- LOCAL commands at a replica that catches up

namespace {

std::string call_local(World& w, const CommandWords& words) {
  return w.cluster.call(w.caller, {++w.clients, {{Level::kLocal}}, {words}, true});
}

// The caller takes `pages` writes alone, while the others compact their logs. Then its links return.
void fall_behind_with_writes(World& w, int pages, consensus::Time stall) {
  w.cluster.isolate(w.caller);
  for (int i = 0; i < pages; ++i) call_local(w, {"set", w.c, std::string(4000, 'x')});
  call_local(w, {"set", w.a, "0"});
  w.run_for(1100 * kMs);
  for (int i = 0; i < 15; ++i) w.ask({"set", w.c, std::string(100'000, 'x')});  // more than the log history keeps
  w.cut_logs(&w.caller);
  w.cluster.heal();
  // Without a link to `other`, the caller would hand its writes to the leader before any state transfer.
  w.await([&w] { return w.caller.process->links().is_greeted_by(w.other.name); });
  w.cluster.stall(w.caller, w.other, stall);
}

// The caller then counts at LOCAL until its state transfer has ended. Returns the first wrong reply.
std::string count_across_state_transfer(World& w, int pages, consensus::Time stall) {
  fall_behind_with_writes(w, pages, stall);
  const auto forwarded = [&w] {
    const std::string info = w.cluster.call(w.caller, {++w.clients, {}, {{"info", "stats"}}, true});
    return std::stoi(info.substr(info.find(':', info.find("forwarded_commands:")) + 1));
  };
  const int before = forwarded();
  for (int count = 1; w.caller.member()->rebuilds().totals().transfers == 0; ++count) {
    BOOST_REQUIRE(count < 3000);
    std::string reply = call_local(w, {"incr", w.a});
    if (reply != ":" + std::to_string(count) + "\r\n") return reply;
    w.run_for(5 * kMs);
  }
  return forwarded() > before ? "exact" : "none was forwarded";
}

constexpr Setup kDistant{.log_bytes = 64 << 10, .fixed_delay = 10 * kMs};

}  // namespace

BOOST_AUTO_TEST_CASE(a_returning_replica_hands_over_its_backlog_before_its_state_transfer) {
  expect_rule(
      RebuildMutant::kKeepsBacklog, "exact", [](World& w) { return count_across_state_transfer(w, 600, 0); }, kDistant);
}

BOOST_AUTO_TEST_CASE(commands_during_a_state_transfer_follow_the_replicas_own_writes) {
  // Otherwise its writes would spread while it asks the stalled node for its log history.
  const ActiveMutant without_history(CatchUpMutant::kUsesNoHistory);
  expect_rule(
      RebuildMutant::kForgetsOwnWrites, "exact", [](World& w) { return count_across_state_transfer(w, 40, kForGood); },
      kDistant);
}

BOOST_AUTO_TEST_CASE(a_session_read_that_began_before_a_state_transfer_follows_the_replicas_own_writes) {
  const ActiveMutant without_history(CatchUpMutant::kUsesNoHistory);
  World w(kDistant);
  fall_behind_with_writes(w, 40, kForGood);
  Task read;
  read.consistency.level = Level::kLocal;
  read.consistency.session = true;
  const SessionTracker& sessions = w.cluster.enter(w.caller).executors()[0]->sessions();
  BOOST_REQUIRE(sessions.fix_session(read));
  w.await([&w] { return w.caller.member()->recovery() == RecoveryState::kTransferring; });
  BOOST_REQUIRE(sessions.prepare_forwarding(read, w.leader.index));
  const Dot last_write{w.caller.member()->writers().identity().log, 41};
  BOOST_TEST((read.freshness.seen && read.freshness.seen->covers(last_write)));
}

BOOST_AUTO_TEST_CASE(a_replaced_disk_shows_no_state_from_before_it_joined) {
  World w({.fixed_delay = 2 * kMs});
  for (int i = 0; i < 30; ++i) w.ask({"set", w.c, std::string(200'000, 'x')});
  w.ask({"set", w.a, "1"});
  w.cluster.crash(w.caller);
  w.cluster.replace_disk(w.caller);
  w.cluster.start(w.caller);
  bool has_replayed = false;
  const consensus::Index last = w.leader.member()->applied();
  w.await([&] {
    const GroupMember* const member = w.caller.member();
    if (member == nullptr) return false;
    has_replayed |= member->applied() > 0 && member->applied() < last;
    return w.caller.process->shard(0).serves(Level::kLocal);
  });
  BOOST_TEST((has_replayed && w.caller.member()->applied() > last));
  BOOST_TEST(call_local(w, {"get", w.a}) == "$1\r\n1\r\n");
}

BOOST_AUTO_TEST_CASE(the_flush_thread_stores_a_state_transfer) {
  World w;
  for (int i = 0; i < 30; ++i)
    call_local(w, {"set", w.cluster.keys(0).key(std::to_string(i)), std::string(20'000, 'x')});
  w.run_for(1000 * kMs);
  w.cluster.crash(w.caller);
  w.cluster.replace_disk(w.caller);
  w.cluster.start(w.caller);
  w.await([&] { return w.caller.member() != nullptr && w.caller.member()->rebuilds().totals().transfers > 0; });
  BOOST_TEST(w.caller.process->shard(0).stats().figures["lmdb_flushed_rows"] >=
             27U);  // the worker's own flush counts no rows
}

BOOST_AUTO_TEST_CASE(a_restarted_node_leads_again_when_clients_can_resolve_its_name) {
  for (const auto& [host, least_s] : {std::pair("192.0.2.1", 5), std::pair("node.invalid", 35)}) {
    World w({.host_name = host});
    w.cluster.crash(w.leader);
    w.ask({"set", w.a, "1"});
    w.cluster.start(w.leader);
    const consensus::Time start = w.cluster.now();
    w.await([&] { return w.leader.member()->serves(); });
    BOOST_TEST((w.cluster.now() - start + 100 * kMs) / (1000 * kMs) == least_s);  // the nodes' clocks drift
  }
}

// ---- lossy links

BOOST_AUTO_TEST_CASE(a_leader_hands_over_only_if_another_voter_has_better_links) {
  // Each pair is a sender and a receiver: 0 is the leader, and 1 and 2 follow.
  const std::pair<std::string_view, consensus::Term> cases[] = {
      {"01 02", 1}, {"10 20", 1}, {"01 10", 0}, {"20 21", 0}, {"01 02 12", 0}};
  for (const auto& [lossy, handovers] : cases) {
    World w;
    const std::array nodes = {&w.leader, &w.other, &w.caller};
    const consensus::Term term = w.leader.member()->group().term();
    for (size_t i = 0; i < lossy.size(); i += 3) {
      const auto node = [&nodes](char digit) { return nodes.at(static_cast<size_t>(digit - '0')); };
      node(lossy[i])->process->links().lossy_peers.insert(node(lossy[i + 1])->name);
      w.run_for(500 * kMs);
    }
    w.run_for(6000 * kMs);
    BOOST_TEST(w.leader.member()->group().term() == term + handovers, lossy);
    for (SimulatedNode* const node : nodes) node->process->links().lossy_peers.clear();
    w.await([&w] { return w.leader.member()->serves(); });
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
