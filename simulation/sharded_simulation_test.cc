// Several shards on more nodes than replicas keep the promises of one, whichever node a client enters at. Mutants of
// the routing show that the simulator would notice otherwise.
#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "base/random_testing.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "simulation/group_simulator.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(sharded_simulation_test)

namespace {

constexpr int kMilliseconds = 3000;
constexpr uint64_t kMostRuns = kSanitized ? 1 : 40;  // the build without sanitizers checks the coverage
const uint64_t kFixedRuns = test_size({.sanitized = 1, .usual = 5});  // the cluster has five shapes

enum class Traffic : uint8_t { kStrong, kAllLevels, kAllLevelsWithMoves };

// The checks look at one shard at a time. So requests are routed as on the redirect port, but without MOVED: MGET and
// the like are split, and other requests across shards are refused.
std::string run_confined(uint64_t seed, SimulatedCluster::Options options, Traffic traffic, int milliseconds,
                         SimulationStatistics& sum) {
  const ActiveMutant switched_on(RoutingMutant::kConfinesAllRequests);
  return GroupSimulator(seed, std::move(options), traffic != Traffic::kStrong, sum).run(milliseconds);
}

void simulate(uint64_t seed, Traffic traffic, SimulationStatistics& sum) {
  BOOST_TEST_CHECKPOINT("seed " << seed);  // for a CHECK that fails
  SimulatedCluster::Options options = GroupSimulator::sharded_options_of(seed);
  if (traffic == Traffic::kAllLevelsWithMoves) {
    options.nodes = MembershipWorkload::kNodes;
    options.elastic = true;
    options.settings.sloppy = seed % 2 == 0;
  }
  const int milliseconds = options.elastic ? 0 : kMilliseconds;
  const std::string violation = run_confined(seed, std::move(options), traffic, milliseconds, sum);
  BOOST_REQUIRE_MESSAGE(violation.empty(), "seed " << seed << ": " << violation);
}

void print(const SimulationStatistics& sum) { std::fputs(sum.describe().c_str(), stdout); }

// Runs at least `runs` seeds, and further ones until they have reached all that the test is meant for.
void simulate_until(uint64_t runs, Traffic traffic, absl::FunctionRef<bool(const SimulationStatistics&)> covered) {
  SimulationStatistics sum;
  for (uint64_t seed = 1; seed <= kMostRuns && (seed <= runs || !covered(sum)); ++seed) simulate(seed, traffic, sum);
  print(sum);
  BOOST_TEST((kSanitized || covered(sum)), "the runs miss a case:\n" << sum.describe());
}

using Counter = uint64_t ShardCoverage::*;

bool every_shard_has(const SimulationStatistics& sum, std::initializer_list<Counter> counters) {
  return sum.shards.size() > 1 && std::all_of(sum.shards.begin(), sum.shards.end(), [&](const auto& shard) {
           return std::all_of(counters.begin(), counters.end(), [&](Counter each) { return shard.second.*each > 0; });
         });
}

// For rare events. group_simulation_test covers shard 0.
bool a_later_shard_has(const SimulationStatistics& sum, Counter counter) {
  return std::any_of(sum.shards.upper_bound(0), sum.shards.end(),
                     [counter](const auto& shard) { return shard.second.*counter > 0; });
}

}  // namespace

BOOST_AUTO_TEST_CASE(every_shard_is_linearizable) {
  simulate_until(kFixedRuns, Traffic::kStrong, [](const SimulationStatistics& sum) {
    using C = ShardCoverage;
    return every_shard_has(sum, {&C::applied, &C::unknown, &C::forwarded, &C::without_replica, &C::replayed}) &&
           a_later_shard_has(sum, &C::served) && a_later_shard_has(sum, &C::lost_replicas) &&
           a_later_shard_has(sum, &C::rebuilds) && sum.power_losses > 0 && sum.gathered > 0 && sum.partly_failed > 0 &&
           sum.refused_commands > 0 && sum.refused_transactions > 0;
  });
}

BOOST_AUTO_TEST_CASE(every_shard_keeps_the_promises_of_weak_levels) {
  simulate_until(kFixedRuns, Traffic::kAllLevels, [](const SimulationStatistics& sum) {
    using C = ShardCoverage;
    return every_shard_has(sum, {&C::quorum_writes, &C::quorum_reads, &C::required, &C::retired, &C::replayed}) &&
           a_later_shard_has(sum, &C::hinted_writes) && a_later_shard_has(sum, &C::blind_writes) &&
           sum.power_losses > 0 && sum.lost_disks > 0;
  });
}

BOOST_AUTO_TEST_CASE(every_shard_keeps_its_promises_while_nodes_join_and_leave) {
  simulate_until(1, Traffic::kAllLevelsWithMoves, [](const SimulationStatistics& sum) {
    using C = ShardCoverage;
    return every_shard_has(sum, {&C::crashes_in_moves, &C::without_replica, &C::required});
  });
}

BOOST_AUTO_TEST_CASE(a_seed_repeats_its_trace) {
  SimulationStatistics first;
  SimulationStatistics second;
  simulate(3, Traffic::kAllLevels, first);
  simulate(3, Traffic::kAllLevels, second);
  BOOST_TEST((first == second), first.describe() << second.describe());
}

BOOST_AUTO_TEST_CASE(new_seeds_keep_all_promises) {
  SimulationStatistics sum;
  with_new_seeds(2, [&sum](uint64_t seed) {
    simulate(seed, Traffic::kStrong, sum);
    simulate(seed, Traffic::kAllLevels, sum);
  });
  print(sum);
}

// Repeats the runs of CAPSTAN_SEED, or the two short ones of seed 6. CAPSTAN_STORY prints their events.
BOOST_AUTO_TEST_CASE(the_seed_that_is_asked_for) {
  const char* const asked = std::getenv("CAPSTAN_SEED");
  const uint64_t seed = asked == nullptr ? 6 : std::stoull(asked);
  SimulationStatistics sum;
  simulate(seed, Traffic::kStrong, sum);
  simulate(seed, Traffic::kAllLevels, sum);
  if (asked != nullptr) simulate(seed, Traffic::kAllLevelsWithMoves, sum);
  print(sum);
}

// Mutants test the checks rather than the use of memory.
#ifndef CAPSTAN_SANITIZED

namespace {

// Requires that one of the first seeds reports a violation that contains `symptom`. Each run has three shards.
void expect_caught(Traffic traffic, std::string_view symptom, const SimulatedProcess::Mutation& mutation) {
  std::string violation;
  for (uint64_t seed = 1; seed <= kMostRuns && violation.find(symptom) == std::string::npos; ++seed) {
    SimulatedCluster::Options options = GroupSimulator::sharded_options_of(seed);
    options.settings.shards = 3;
    options.mutation = mutation;
    SimulationStatistics statistics;
    violation = run_confined(seed, std::move(options), traffic, 1000, statistics);
  }
  BOOST_TEST(violation.find(symptom) != std::string::npos, "not caught; the last run reported: " << violation);
}

bool runs_only_on(ShardId shard, const SimulatedRequest& request, Node& node) {
  const std::vector<std::string_view> words(request.commands[0].begin(), request.commands[0].end());
  return node.worker(0).host().router().only_shard(*find_command(words[0]), words, 0) == shard;
}

std::string key_in(ShardId shard, const Node& node) { return ShardKeys(node.slot_table().slots_of(shard)).key("r"); }

bool is_single_read(const SimulatedRequest& request) {
  return request.commands.size() == 1 && (find_command(request.commands[0][0])->flags & kReadonly) != 0;
}

}  // namespace

BOOST_AUTO_TEST_CASE(mutant_reads_from_the_wrong_shard) {
  expect_caught(Traffic::kStrong, "must not reach shard 1", [](SimulatedRequest& request, Node& node) {
    if (runs_only_on(2, request, node) && is_single_read(request)) request.commands[0][1] = key_in(1, node);
  });
}

BOOST_AUTO_TEST_CASE(mutant_sends_weak_writes_to_the_wrong_shard) {
  expect_caught(Traffic::kAllLevels, "a key of another shard", [](SimulatedRequest& request, Node& node) {
    if (request.consistency.level != Level::kStrong) node.worker(0).host().turn().set_slot_table(SlotTable::even(2));
  });
}

BOOST_AUTO_TEST_CASE(mutant_does_not_refuse_keys_of_several_shards) {
  expect_caught(Traffic::kStrong, "must not reach shard 0", [](SimulatedRequest& request, Node& node) {
    if (request.commands[0][0] == "msetnx") request.commands[0][1] = request.commands[0][3] = key_in(0, node);
  });
}

BOOST_AUTO_TEST_CASE(mutant_drops_a_part) {
  expect_caught(Traffic::kStrong, "is not split into all its shards", [](SimulatedRequest& request, Node&) {
    if (request.commands[0][0] == "mset" && request.commands[0].size() > 5) request.commands[0].resize(5);
  });
}

BOOST_AUTO_TEST_CASE(mutant_gathers_values_in_the_wrong_order) {
  expect_caught(Traffic::kStrong, "is gathered wrongly", [](SimulatedRequest& request, Node&) {
    if (request.commands[0][0] == "mget") std::swap(request.commands[0][1], request.commands[0].back());
  });
}

BOOST_AUTO_TEST_CASE(mutant_reads_the_last_shard_from_any_replica) {
  expect_caught(Traffic::kStrong, "which had ended before it began", [](SimulatedRequest& request, Node& node) {
    if (runs_only_on(2, request, node) && is_single_read(request)) request.consistency.level = Level::kLocal;
  });
}

BOOST_AUTO_TEST_CASE(mutant_ignores_the_quorums_of_the_last_shard) {
  expect_caught(Traffic::kAllLevels, "shard 2: read", [](SimulatedRequest& request, Node& node) {
    if (runs_only_on(2, request, node) && request.consistency.level == Level::kEventual)
      request.consistency = {{Level::kLocal}};
  });
}

#endif

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
