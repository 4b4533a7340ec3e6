// A timeout measures the lack of progress (docs/internals/model.md, "Timeouts"). Long pipelines get no error without a
// fault, and a fault costs one timeout and fails only the requests that need what has failed.

#include <boost/test/unit_test.hpp>
#include <string>
#include <vector>

#include "base/random_testing.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(progress_simulation_test)

namespace {

constexpr consensus::Time kMs = consensus::kMillisecond;
constexpr int64_t kTimeoutMs = 5000;

// KEY stands for a key of the request's own. Consecutive keys lie in different shards.
struct Kind {
  Consistency consistency;
  std::vector<CommandWords> commands;
};

const CommandWords kIncrement{"incr", "KEY"};
const CommandWords kRead{"get", "KEY"};
const Kind kIncr{{}, {kIncrement}};
const Kind kGet{{}, {kRead}};
const Kind kLocalIncr{{{Level::kLocal}}, {kIncrement}};
const Kind kIncrAtAll{{{.write = {Quorum::Kind::kAll}}}, {kIncrement}};
const Kind kGetFromAll{{{.read = {Quorum::Kind::kAll}}}, {kRead}};
const Kind kEventualIncr{{{Level::kEventual}}, {kIncrement}};
const Kind kSessionGet{{{Level::kLocal}, -1, true}, {kRead}};
const Kind kRecentGet{{{Level::kLocal}, 1}, {kRead}};
const Kind kMset{{}, {{"mset", "KEY", "1", "KEY", "1"}}};
const Kind kLargeReply{{}, {{"eval", "redis.call('incr', KEYS[1]) return string.rep('x', 100000)", "1", "KEY"}}};
const Kind kMediumReply{{}, {{"eval", "redis.call('incr', KEYS[1]) return string.rep('x', 8000)", "1", "KEY"}}};
const Kind kLargeEffect{{}, {{"eval", "return redis.call('set', KEYS[1], string.rep('x', 50000))", "1", "KEY"}}};
const Kind kLargeArgument{{}, {{"set", "KEY", std::string(50'000, 'x')}}};
const std::vector<Kind> kAllKinds{kIncr,
                                  kGet,
                                  kLocalIncr,
                                  kIncrAtAll,
                                  kGetFromAll,
                                  kMset,
                                  {{{Level::kLocal}}, {kRead}},
                                  kEventualIncr,
                                  kSessionGet,
                                  {{{Level::kEventual}}, {kRead}},
                                  {{}, {{"mget", "KEY", "KEY"}}},
                                  {{}, {{"publish", "news", "1"}}},
                                  {{}, {kIncrement, {"publish", "news", "1"}}},
                                  {{}, {{"eval", "return redis.call('incr', KEYS[1])", "1", "KEY"}}},
                                  {{}, {{"dbsize"}}},
                                  {{}, {CommandWords{"info", "server"}}}};

enum class Fault : uint8_t { kNone, kLaggingReplicas, kNoLeader, kSilentLeader, kHungDisks, kCutOff, kFrozenMajority };

struct Situation {
  std::string name;
  std::vector<Kind> mix;  // the requests take their kinds from it in turn
  size_t requests = 0;
  uint32_t shards = 1;
  int64_t round_trip_ms = 2;
  int64_t sync_ms = 0;
  int64_t link_bytes_per_ms = 0;
  Fault fault = Fault::kNone;
  size_t errors = 0;
  unsigned nodes = 3;
  unsigned workers = 1;
  size_t client_node = 1;  // 0 leads shard 0, 1 and 2 follow it, and 3 has no replica of it
  PipelineOrder order = PipelineOrder::kConnection;
};

struct Replies {
  size_t errors = 0;
  std::string last_error;
  int64_t took_ms = 0;
};

class World : SimulationObserver {
 public:
  explicit World(const Situation& situation) : situation_(situation), cluster_(1, options_of(situation), *this) {
    for (ShardId shard = 0; shard < situation.shards; ++shard)
      BOOST_REQUIRE(cluster_.step_until([&] { return cluster_.homes(shard)[0]->member(shard)->serves(); }));
    BOOST_REQUIRE(send({kIncrAtAll}, situation.shards).errors == 0);
    for (SimulatedNode& each : cluster_.nodes()) each.sync_time = situation.sync_ms * kMs;
    begin_fault();
  }

  Replies send(const std::vector<Kind>& mix, size_t requests, size_t first_key = 0) {
    Replies replies;
    size_t answered = 0;
    const consensus::Time start = cluster_.now();
    for (size_t i = 0; i < requests; ++i) {
      cluster_.enter(node()).submit(request_of(mix[i % mix.size()], first_key + i), [&](const SimulatedReply& reply) {
        ++answered;
        if (!reply.failed()) return;
        ++replies.errors;
        replies.last_error = std::to_string(answered) + ": " + reply.bytes;
      });
    }
    for (size_t before = 0; answered < requests; before = answered)
      CHECK(cluster_.step_until([&] { return answered > before; }), situation_.name);
    replies.took_ms = (cluster_.now() - start) / kMs;
    return replies;
  }

 private:
  static SimulatedCluster::Options options_of(const Situation& situation) {
    SimulatedCluster::Options options{.nodes = situation.nodes,
                                      .small_limits = false,
                                      .slow_disks = true,
                                      .fixed_delay = situation.round_trip_ms * kMs / 2,
                                      .link_bytes_per_ms = situation.link_bytes_per_ms};
    options.settings.shards = situation.shards;
    options.settings.io_threads = situation.workers;
    options.settings.pipeline_order = situation.order;
    options.settings.strong_timeout_ms = kTimeoutMs;
    if (situation.fault != Fault::kNoLeader && situation.fault < Fault::kCutOff)
      options.settings.stall_timeout_ms = 600'000;
    return options;
  }

  SimulatedNode& node() {
    if (situation_.client_node < 3) return *cluster_.homes(0)[situation_.client_node];
    return *std::ranges::find_if(cluster_.nodes(), [](const SimulatedNode& each) { return !each.is_home(); });
  }

  void begin_fault() {
    constexpr consensus::Time kForEver = 3'600'000 * kMs;
    const Fault fault = situation_.fault;
    for (ShardId shard = 0; fault == Fault::kLaggingReplicas && shard < situation_.shards; ++shard) {
      const std::vector<SimulatedNode*>& homes = cluster_.homes(shard);
      cluster_.mute(*homes[homes[2] == &node() ? 1 : 2], shard, kForEver);
    }
    for (SimulatedNode& each : cluster_.nodes()) {
      if (fault == Fault::kNoLeader || fault == Fault::kSilentLeader) cluster_.mute(each, 0, kForEver);
      if (fault == Fault::kFrozenMajority) cluster_.stall(node(), each, kForEver);
      for (ShardId shard = 0; fault == Fault::kFrozenMajority && shard < situation_.shards; ++shard)
        cluster_.mute(each, shard, kForEver);
      if (fault == Fault::kHungDisks) each.sync_time = kForEver;
    }
    if (fault == Fault::kNoLeader) BOOST_REQUIRE(cluster_.step_until([&] { return cluster_.any_leader() == nullptr; }));
    for (int i = 0; fault == Fault::kFrozenMajority && i < 600; ++i) cluster_.step();  // until the leases have ended
    if (fault == Fault::kCutOff) cluster_.isolate(node());
  }

  SimulatedRequest request_of(const Kind& kind, size_t index) const {
    SimulatedRequest request{1, kind.consistency, kind.commands};
    const std::string name = std::to_string(index);
    for (CommandWords& words : request.commands) {
      for (std::string& word : words) {
        if (word == "KEY") word = cluster_.keys(index++ % situation_.shards).key(name);
      }
    }
    return request;
  }

  const Situation situation_;
  SimulatedCluster cluster_;
};

Replies play(const Situation& situation) { return World(situation).send(situation.mix, situation.requests); }

std::vector<Kind> behind(std::vector<Kind> first, size_t count, const Kind& kind) {
  first.insert(first.end(), count, kind);
  return first;
}

const Situation kHealthy[] = {
    {.name = "changing levels", .mix = {kIncr, kLocalIncr}, .requests = 500, .round_trip_ms = 24},
    {.name = "changing levels on slow disks", .mix = {kIncr, kLocalIncr}, .requests = 12, .sync_ms = 1500},
    {.name = "large replies", .mix = {kLargeReply}, .requests = 160, .link_bytes_per_ms = 2000},
    {.name = "large replies on slow disks", .mix = {kLargeReply}, .requests = 250, .sync_ms = 1200},
    {.name = "another shard behind large replies",
     .mix = {kLargeReply, kIncr, kIncr, kIncr},
     .requests = 160,
     .shards = 4,
     .link_bytes_per_ms = 500,
     .order = PipelineOrder::kShard},
};

const Situation kFaulty[] = {
    {"a majority behind W ALL", behind({kIncrAtAll, kIncrAtAll}, 20, kIncr), 22, 4, 2, 0, 0, Fault::kLaggingReplicas,
     2},
    {"W ALL among other writes", {kIncrAtAll, kIncr, kLocalIncr}, 60, 4, 2, 0, 0, Fault::kLaggingReplicas, 20},
    {"the same on one shard", {kIncrAtAll, kLocalIncr, kIncr}, 60, 1, 2, 0, 0, Fault::kLaggingReplicas, 20},
    {"LOCAL without a leader", {kIncr, kLocalIncr}, 100, 1, 2, 0, 0, Fault::kNoLeader, 50},
    {"one shard without a leader", {kIncr}, 100, 4, 2, 0, 0, Fault::kNoLeader, 25},
    {"transactions without a leader", {kMset}, 100, 4, 2, 0, 0, Fault::kNoLeader, 50},
    {"LOCAL with a silent leader", {kIncr, kLocalIncr}, 100, 1, 2, 0, 0, Fault::kSilentLeader, 50},
    {"one silent leader", {kIncr}, 100, 4, 2, 0, 0, Fault::kSilentLeader, 25},
    {"hung disks", {kIncr, kMset, kIncr}, 100, 4, 2, 0, 0, Fault::kHungDisks, 100},
    {"a frozen majority", {kIncr, kEventualIncr, kLocalIncr}, 60, 4, 2, 0, 0, Fault::kFrozenMajority, 40},
    {"MAXAGE with a frozen majority", {kIncr, kSessionGet, kRecentGet}, 60, 4, 2, 0, 0, Fault::kFrozenMajority, 40},
    {"only reads with a frozen majority",
     {kSessionGet, kSessionGet, kRecentGet},
     60,
     4,
     2,
     0,
     0,
     Fault::kFrozenMajority,
     20},
    {"a cut", {kIncr, kMset, kGet}, 3000, 4, 2, 0, 0, Fault::kCutOff, 3000},
};

// At the leader and at a follower, where a second worker has the shard or the connection.
void check_at_each_node(Situation situation) {
  for (const size_t node : {0, 1}) {
    situation.client_node = node;
    situation.workers = node + 1;
    const Replies replies = play(situation);
    BOOST_TEST_INFO_SCOPE(situation.name << " at node " << node << ", " << replies.last_error);
    BOOST_TEST(replies.errors == situation.errors);
    if (situation.fault != Fault::kNone) BOOST_TEST(replies.took_ms < kTimeoutMs + 1600);
    if (situation.fault == Fault::kNone && node == 1) BOOST_TEST(replies.took_ms > kTimeoutMs);
  }
}

Situation random_situation(uint64_t seed) {
  Random random(seed);
  Situation situation{"seed " + std::to_string(seed)};
  situation.shards = random.chance(0.5) ? 1 : 4;
  situation.round_trip_ms = random.between(2, 200);
  situation.sync_ms = random.chance(0.3) ? 0 : random.between(1, 2000);
  situation.client_node = random.below(4);
  situation.nodes = situation.client_node == 3 ? 4 : 3;
  situation.workers = random.between(1, 2);
  situation.order = static_cast<PipelineOrder>(random.below(4));
  situation.requests = 10 + 20'000 / (situation.round_trip_ms + situation.sync_ms);
  for (int64_t left = random.between(2, 6); left > 0; --left)
    situation.mix.push_back(kAllKinds[random.below(kAllKinds.size())]);
  return situation;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_pipeline_may_outlast_the_timeout) { std::ranges::for_each(kHealthy, check_at_each_node); }

BOOST_AUTO_TEST_CASE(answers_do_not_wait_behind_all_raft_entries_on_a_slow_link) {
  const Situation situations[] = {
      {"large replies", {kLargeReply}, 20},
      {"medium replies", {kMediumReply}, 250},
      {"large effects", {kLargeEffect}, 40},
      {"large arguments", {kLargeArgument}, 40},
      {"large replies in runs", {kLargeReply}, 80, 4},
      {"large replies in forwarded runs", {kLargeReply, {{}, {{"publish", "news", "1"}}}}, 40},
  };
  for (Situation situation : situations) {
    situation.link_bytes_per_ms = 300;
    const Replies replies = play(situation);
    BOOST_TEST(replies.errors == 0U, situation.name << ", " << replies.last_error);
  }
}

BOOST_AUTO_TEST_CASE(pacing_costs_few_round_trips_on_a_fast_link) {
  constexpr int64_t kRoundTripMs = 60;
  World world({.round_trip_ms = kRoundTripMs});
  BOOST_TEST(world.send({kLargeArgument}, 20).took_ms < 3 * kRoundTripMs);
  BOOST_TEST(world.send({kGet}, 20).took_ms < 3 * kRoundTripMs);
  BOOST_TEST(world.send({kLargeReply}, 40, 20).took_ms < 11 * kRoundTripMs);
}

BOOST_AUTO_TEST_CASE(a_fault_costs_one_timeout_and_fails_only_the_requests_that_need_it) {
  std::ranges::for_each(kFaulty, check_at_each_node);
}

BOOST_AUTO_TEST_CASE(several_faults_cost_one_timeout_each) {
  const Kind at_three{{{.write = {Quorum::Kind::kNumber, 3}}}, {kIncrement}};
  const Replies replies =
      play({"", {kIncrAtAll, kLocalIncr, at_three, kLocalIncr}, 40, 1, 2, 0, 0, Fault::kLaggingReplicas});
  BOOST_TEST(replies.errors == 20U);
  BOOST_TEST(replies.took_ms < 2 * kTimeoutMs + 1600);
}

BOOST_AUTO_TEST_CASE(the_mutant_that_ignores_progress_is_caught) {
  const ActiveMutant switched_on(TransactionMutant::kIgnoresProgress);
  for (const Situation& situation : kHealthy) BOOST_TEST(play(situation).errors > 0U, situation.name);
}

BOOST_AUTO_TEST_CASE(progress_does_not_extend_an_explicit_timeout) {
  Situation situation = kHealthy[0];
  for (Kind& kind : situation.mix) kind.consistency.timeout_ms = 1000;
  const Replies replies = play(situation);
  BOOST_TEST(replies.errors > 0U);
  BOOST_TEST(replies.took_ms < 1600);
}

// A kind is left out if a single request of it fails in some shard.
BOOST_AUTO_TEST_CASE(no_pipeline_gets_an_error_without_a_fault) {
  with_new_seeds({.sanitized = 1, .usual = 12}, [](uint64_t seed) {
    Situation situation = random_situation(seed);
    std::erase_if(situation.mix, [&](const Kind& kind) {
      World world(situation);
      size_t errors = 0;
      for (size_t shard = 0; shard < situation.shards; ++shard) errors += world.send({kind}, 1, shard).errors;
      return errors > 0;
    });
    situation.mix.push_back(kIncr);
    const Replies replies = play(situation);
    BOOST_TEST(replies.errors == 0U, situation.name << ", " << replies.last_error);
  });
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
