// Mixing kinds of requests on one connection costs few round trips more than the slowest kind alone. The links have a
// fixed delay and computing takes no simulated time, so the counts do not depend on the machine.
// Slow disks and outages cause no cliff either. `--log_level=all` prints them.

#include <boost/test/unit_test.hpp>
#include <map>
#include <string>
#include <vector>

#include "base/random_testing.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(round_trip_simulation_test)

namespace {

constexpr consensus::Time kRoundTrip = 6 * consensus::kMillisecond;
constexpr size_t kRequests = 200;
// A mix may need a run where its kinds alone need none.
constexpr double kRoundTripsOfARun = 5;

// In the commands, KEY stands for a key that no other request of the pipeline uses.
struct Kind {
  std::string name;
  Level level;
  std::vector<CommandWords> commands;
  bool has_id = false;
  bool reads_all_keys = false;  // so at STRONG it commits the weak writes that it sees, and then costs as much as a SET
};

const Kind kKinds[] = {
    {"SET", Level::kStrong, {{"set", "KEY", "1"}}},
    {"GET", Level::kStrong, {CommandWords{"get", "KEY"}}},
    {"LOCAL INCR", Level::kLocal, {CommandWords{"incr", "KEY"}}},
    {"LOCAL GET", Level::kLocal, {CommandWords{"get", "KEY"}}},
    {"EVENTUAL SET", Level::kEventual, {{"set", "KEY", "1"}}},
    {"EVENTUAL GET", Level::kEventual, {CommandWords{"get", "KEY"}}},
    {"PUBLISH", Level::kStrong, {{"publish", "news", "1"}}},
    {"MGET", Level::kStrong, {{"mget", "KEY", "KEY"}}},
    {"MULTI", Level::kStrong, {{"set", "KEY", "1"}, {"publish", "news", "1"}}},
    {"EVAL", Level::kStrong, {{"eval", "return redis.call('incr', KEYS[1])", "1", "KEY"}}},
    {"ID", Level::kStrong, {CommandWords{"incr", "KEY"}}, true},
    {"TIME", Level::kStrong, {{"time"}}},
    {"DBSIZE", Level::kStrong, {{"dbsize"}}, false, true},
};
const Kind& kSet = kKinds[0];
const Kind& kEventualGet = kKinds[5];

// The requests take their kinds from it in turn.
using Mix = std::vector<const Kind*>;

std::string name_of(const Mix& mix) {
  std::map<std::string, size_t> counts;
  for (const Kind* const kind : mix) ++counts[kind->name];
  std::string name;
  for (const auto& [kind, count] : counts) name += (name.empty() ? "" : " + ") + std::to_string(count) + ' ' + kind;
  return name;
}

// All pairs, each kind as one in twenty among each other kind, and random mixes of three to six kinds.
std::vector<Mix> mixes_of(const Mix& kinds) {
  std::vector<Mix> mixes;
  for (const Kind* const usual : kinds) {
    for (const Kind* const other : kinds) {
      if (usual < other) mixes.push_back({usual, other});
      if (usual != other) mixes.emplace_back(20, usual)[10] = other;
    }
  }
  Random random(1);
  for (int i = 0; i < 20; ++i) {
    Mix chosen;
    for (int64_t left = random.between(3, 6); left > 0; --left) chosen.push_back(kinds[random.below(kinds.size())]);
    for (const Kind*& kind : mixes.emplace_back(20)) kind = chosen[random.below(chosen.size())];
  }
  return mixes;
}

SimulatedCluster::Options steady_cluster(uint32_t shards, PipelineOrder order, bool slow_disks) {
  SimulatedCluster::Options options{.small_limits = false, .slow_disks = slow_disks, .fixed_delay = kRoundTrip / 2};
  options.settings.shards = shards;
  options.settings.pipeline_order = order;
  // Each reading of the simulated clock uses up a part of the scripts' time slice, which these two limit.
  options.settings.script_blocking_limit_ms = options.settings.stall_timeout_ms = 60'000;
  return options;
}

struct Waits {
  int64_t longest_ms = 0;
  size_t errors = 0;
};

// Three nodes. The client's node follows shard 0, and the third node has a subscriber.
class World : SimulationObserver {
 public:
  World(uint32_t shards, PipelineOrder order, bool slow_disks = false)
      : cluster_(1, steady_cluster(shards, order, slow_disks), *this) {
    for (ShardId shard = 0; shard < shards; ++shard)
      BOOST_REQUIRE(cluster_.step_until([&] { return cluster_.homes(shard)[0]->member(shard)->serves(); }));
    const SimulatedNode& third = *cluster_.homes(0)[2];
    BOOST_REQUIRE(cluster_.call(third, {.commands = {{"subscribe", "news"}}}).starts_with('*'));
    cluster_.enter(third).listen(1, [](const SimulatedReply&) {});
    for (const Kind& kind : kKinds) round_trips({&kind}, 20);  // stores the script, and starts follower reads
  }

  // On a new connection, with at most kRequests in flight.
  double round_trips(const Mix& mix, size_t requests = kRequests) {
    const SimulatedNode& follower = *cluster_.homes(0)[1];
    const consensus::Time start = cluster_.now();
    size_t sent = 0;
    size_t answered = 0;
    ++client_;
    BOOST_REQUIRE(cluster_.step_until([&] {
      for (; sent < std::min(requests, answered + kRequests); ++sent) {
        cluster_.enter(follower).submit(request_of(*mix[sent % mix.size()], sent), [&](const SimulatedReply& reply) {
          if (reply.failed()) BOOST_ERROR(name_of(mix) << ": " << reply.bytes);
          ++answered;
        });
      }
      return answered == requests;
    }));
    cluster_.enter(follower).disconnect(client_);
    return static_cast<double>(cluster_.now() - start) / kRoundTrip;
  }

  // On a new connection, 100 requests a second, whether or not the earlier ones are answered.
  Waits send_steadily(const Mix& mix, int64_t duration_ms, int64_t timeout_ms = -1) {
    const SimulatedNode& follower = *cluster_.homes(0)[1];
    Waits waits;
    size_t unanswered = 0;
    ++client_;
    for (size_t sent = 0; sent < static_cast<size_t>(duration_ms / 10); ++sent, run_for(10)) {
      SimulatedRequest request = request_of(*mix[sent % mix.size()], sent);
      request.consistency.timeout_ms = timeout_ms;
      ++unanswered;
      cluster_.enter(follower).submit(std::move(request), [&, start = cluster_.now()](const SimulatedReply& reply) {
        waits.longest_ms = std::max(waits.longest_ms, (cluster_.now() - start) / consensus::kMillisecond);
        waits.errors += reply.failed() ? 1 : 0;
        --unanswered;
      });
    }
    CHECK(cluster_.step_until([&] { return unanswered == 0; }), name_of(mix));
    cluster_.enter(follower).disconnect(client_);
    return waits;
  }

  void run_for(int64_t ms) {
    for (const consensus::Time end = cluster_.now() + ms * consensus::kMillisecond; cluster_.now() < end;)
      cluster_.step();
  }
  void set_sync_time(int64_t ms) {
    for (SimulatedNode& node : cluster_.nodes()) node.sync_time = ms * consensus::kMillisecond;
  }
  // Cuts the client's node off, or else stops shard 0 on all nodes.
  void begin_outage(bool cuts_off) {
    if (cuts_off) return cluster_.isolate(*cluster_.homes(0)[1]);
    for (const SimulatedNode& node : cluster_.nodes()) cluster_.mute(node, 0, 3'600'000 * consensus::kMillisecond);
  }
  // Each waits for one job, and moves it to a list of its own in any shard.
  void block_workers(const std::string& queue, int workers) {
    for (int i = 0; i < workers; ++i) {
      const CommandWords move{"blmove", queue, "taken:" + std::to_string(i), "right", "left", "0"};
      cluster_.enter(*cluster_.homes(0)[2]).submit({++client_, {}, {move}}, [](const SimulatedReply&) {});
    }
    run_for(3000);
  }

  // Sends an EVENTUAL GET and a SET together, and returns when their replies arrive. `stalls`: the leader's are late.
  std::vector<consensus::Time> reply_times(bool stalls) {
    const SimulatedNode& follower = *cluster_.homes(0)[1];
    const consensus::Time start = cluster_.now();
    std::vector<consensus::Time> times;
    ++client_;
    for (const Kind* const kind : {&kEventualGet, &kSet}) {
      cluster_.enter(follower).submit(request_of(*kind, 0),
                                      [&](const SimulatedReply&) { times.push_back(cluster_.now() - start); });
    }
    if (stalls) cluster_.stall_one_way(*cluster_.homes(0)[0], follower, 200 * consensus::kMillisecond);
    BOOST_REQUIRE(cluster_.step_until([&] { return times.size() == 2; }));
    return times;
  }

 private:
  SimulatedRequest request_of(const Kind& kind, size_t index) const {
    SimulatedRequest request{client_, {{kind.level}}, kind.commands};
    const std::string name = kind.name + std::to_string(index);
    for (CommandWords& words : request.commands) {
      for (size_t i = 0; i < words.size(); ++i) {
        if (words[i] == "KEY") words[i] = name + ':' + std::to_string(i);
      }
    }
    if (kind.has_id) request.consistency.id = RequestId{name, client_};
    return request;
  }

  SimulatedCluster cluster_;
  uint64_t client_ = 1;
};

void check_mixes(PipelineOrder order, bool (*is_included)(const Kind&)) {
  Mix kinds;
  for (const Kind& kind : kKinds) {
    if (is_included(kind)) kinds.push_back(&kind);
  }
  const std::vector<Mix> mixes = mixes_of(kinds);
  for (const uint32_t shards : {1, 4}) {
    World world(shards, order);
    std::map<const Kind*, double> alone;
    for (const Kind* const kind : kinds) {
      alone[kind] = world.round_trips({kind});
      BOOST_TEST_MESSAGE(shards << " shards: " << alone[kind] << " for " << kind->name << " alone");
    }
    for (size_t i = 0; i < mixes.size(); i += kSanitized ? 41 : 1) {
      double slowest = 0;
      const bool is_strong =
          std::ranges::all_of(mixes[i], [](const Kind* kind) { return kind->level == Level::kStrong; });
      for (const Kind* const kind : mixes[i])
        slowest = std::max(slowest, alone[kind->reads_all_keys && !is_strong ? &kSet : kind]);
      const double count = world.round_trips(mixes[i]);
      BOOST_TEST(count <= 2 * slowest + kRoundTripsOfARun,
                 shards << " shards: " << count << " for " << name_of(mixes[i]) << ", slowest alone " << slowest);
    }
  }
}

// SET alone, and a sample of the mixes that are quick in that order.
std::vector<Mix> some_mixes(PipelineOrder order) {
  Mix kinds;
  for (const Kind& kind : kKinds) {
    if (order == PipelineOrder::kKey || kind.level == Level::kStrong) kinds.push_back(&kind);
  }
  const std::vector<Mix> all = mixes_of(kinds);
  std::vector<Mix> some{{&kSet}};
  for (size_t i = 0; i < all.size() && !kSanitized; i += all.size() / 20) some.push_back(all[i]);
  return some;
}

}  // namespace

BOOST_AUTO_TEST_CASE(any_mix_is_quick_in_the_order_key) {
  check_mixes(PipelineOrder::kKey, [](const Kind&) { return true; });
}

BOOST_AUTO_TEST_CASE(any_mix_without_weak_levels_is_quick_in_the_default_order) {
  check_mixes(PipelineOrder::kConnection, [](const Kind& kind) { return kind.level == Level::kStrong; });
}

BOOST_AUTO_TEST_CASE(a_write_and_a_change_of_level_cost_about_one_commit_in_the_default_order) {
  constexpr size_t kPairs = 20;
  for (const uint32_t shards : {1, 4}) {
    World world(shards, PipelineOrder::kConnection);
    const double commit = world.round_trips({&kSet}, 1);
    for (const Kind& kind : kKinds) {
      if (kind.level == Level::kStrong) continue;
      const double pair = world.round_trips({&kSet, &kind}, 2 * kPairs) / kPairs;
      BOOST_TEST(pair <= 1.5 * commit,
                 shards << " shards: " << pair << " for SET and " << kind.name << ", SET " << commit);
    }
  }
}

// A commit takes up to two syncs. A request may wait for one run, and then takes the three commits of its own.
BOOST_AUTO_TEST_CASE(any_mix_keeps_up_on_slow_disks) {
  constexpr int64_t kSyncMs = 200;
  for (const PipelineOrder order : {PipelineOrder::kConnection, PipelineOrder::kKey}) {
    World world(4, order, true);
    world.set_sync_time(kSyncMs);
    for (const Mix& mix : some_mixes(order)) {
      const Waits waits = world.send_steadily(mix, 25 * kSyncMs);
      BOOST_TEST((waits.errors == 0 && waits.longest_ms <= 14 * kSyncMs),
                 name_of(mix) << ": " << waits.errors << " errors, waits of " << waits.longest_ms << " ms");
    }
  }
}

BOOST_AUTO_TEST_CASE(four_shards_bear_the_syncs_that_one_shard_bears) {
  for (const int64_t sync_ms : kSanitized ? std::vector<int64_t>{50} : std::vector<int64_t>{50, 700, 2000}) {
    for (const uint32_t shards : {1, 4}) {
      World world(shards, PipelineOrder::kConnection, true);
      world.set_sync_time(sync_ms);
      const Waits waits = world.send_steadily({&kSet}, 60 * sync_ms);
      BOOST_TEST((waits.errors == 0 && waits.longest_ms <= 14 * sync_ms),
                 shards << " shards, syncs of " << sync_ms << " ms: " << waits.errors << " errors, waits of "
                        << waits.longest_ms << " ms");
    }
  }
}

// For the first minute, the leaders stay in office but commit nothing.
BOOST_AUTO_TEST_CASE(any_mix_is_answered_in_time_during_an_outage) {
  constexpr int64_t kTimeoutMs = 2000;
  for (const PipelineOrder order : {PipelineOrder::kConnection, PipelineOrder::kKey}) {
    for (const bool cuts_off : {true, false}) {
      World world(4, order);
      world.begin_outage(cuts_off);
      size_t errors = 0;
      for (const Mix& mix : some_mixes(PipelineOrder::kKey)) {
        const Waits waits = world.send_steadily(mix, kTimeoutMs + 500, kTimeoutMs);
        errors += waits.errors;
        // Between failing requests, the others go alone. Their time does not count.
        const auto successes = static_cast<int64_t>((kTimeoutMs + 500) / 10 - waits.errors);
        BOOST_TEST(waits.longest_ms <=
                       kTimeoutMs + 1300 + (cuts_off ? 0 : successes * 2 * kRoundTrip / consensus::kMillisecond),
                   "order " << static_cast<int>(order) << (cuts_off ? ", cut off, " : ", one shard, ") << name_of(mix)
                            << ": " << waits.errors << " errors, waits of " << waits.longest_ms << " ms");
      }
      BOOST_TEST(errors > 0U);
    }
  }
}

BOOST_AUTO_TEST_CASE(blocked_workers_cost_their_producer_at_most_half_of_its_speed) {
  const Kind push{"LPUSH", Level::kStrong, {{"lpush", "jobs", "1"}}};
  const auto round_trips = [&push](int workers) {
    World world(4, PipelineOrder::kConnection);
    world.block_workers("jobs", workers);
    return world.round_trips({&kSet, &push}, 5 * kRequests);
  };
  const double alone = round_trips(0);
  const double beside_workers = round_trips(60);
  BOOST_TEST(beside_workers <= 2 * alone, beside_workers << " round trips, and " << alone << " without workers");
}

BOOST_AUTO_TEST_CASE(replies_leave_together_unless_one_is_late) {
  World world(1, PipelineOrder::kKey);
  const std::vector<consensus::Time> usual = world.reply_times(false);
  BOOST_TEST(usual[0] == usual[1]);
  const std::vector<consensus::Time> stalled = world.reply_times(true);
  BOOST_TEST(stalled[0] < 120 * consensus::kMillisecond);
  BOOST_TEST(stalled[1] >= 200 * consensus::kMillisecond);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
