// Histories of clients of simulated clusters (group_simulator.h) are linearizable, and nothing acknowledged is lost.
#include <absl/functional/function_ref.h>

#include <boost/test/unit_test.hpp>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "base/mutant.h"
#include "base/random_testing.h"
#include "server/replication/history/catch_up.h"
#include "simulation/group_simulator.h"
#include "simulation/simulation_scenarios.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(group_simulation_test)

namespace {

constexpr int kMilliseconds = 5000;
constexpr uint64_t kMostRuns = kSanitized ? 1 : 70;  // the build without sanitizers checks the coverage
constexpr TestSizes kNewRuns = {.sanitized = 1, .usual = 8, .deep = 50};
const uint64_t kFixedRuns = test_size({.sanitized = kMostRuns, .usual = 15, .deep = kMostRuns});
const uint64_t kRepeatedRuns = test_size({.sanitized = 1, .usual = 3, .deep = 6});
const uint64_t kMovingRuns = test_size({.sanitized = 2, .usual = 3, .deep = 6});
const size_t kRestarts = test_size({.sanitized = 50, .usual = 1000});

void simulate(uint64_t seed, GroupSimulator::Statistics& sum, bool writers = false) {
  BOOST_TEST_CHECKPOINT("seed " << seed);  // for a CHECK that fails
  SimulatedCluster::Options options = GroupSimulator::options_of(seed);
  // With the log history, state transfers are rare.
  const ActiveMutant history(Random(seed).chance(0.5) ? CatchUpMutant::kUsesNoHistory : CatchUpMutant::kNone);
  // Each replica is then its site's last copy.
  for (unsigned i = 0; !writers && options.nodes == options.replicas && i < options.nodes; ++i)
    options.zones.push_back("dc" + std::to_string(i));
  GroupSimulator world(seed, std::move(options), writers, sum);
  const std::string violation = world.run(kMilliseconds);
  BOOST_REQUIRE_MESSAGE(violation.empty(), "seed " << seed << ": " << violation);
}

void simulate_moves(uint64_t seed, GroupSimulator::Statistics& sum) {
  BOOST_TEST_CHECKPOINT("seed " << seed);
  SimulatedCluster::Options options = GroupSimulator::options_of(seed);
  options.nodes = MembershipWorkload::kNodes;
  options.replicas = 3;
  options.elastic = true;
  options.settings.sloppy = seed % 2 == 0;
  const std::string violation = GroupSimulator(seed, std::move(options), true, sum).run(0);
  BOOST_REQUIRE_MESSAGE(violation.empty(), "seed " << seed << ": " << violation);
}

void tell(const GroupSimulator::Statistics& sum) { std::fputs(sum.describe().c_str(), stdout); }

// Runs the fixed seeds, and further ones until they have reached all that the test is meant for.
void simulate_until(bool writers, absl::FunctionRef<bool(const SimulationStatistics&, const ShardCoverage&)> covered) {
  GroupSimulator::Statistics sum;
  for (uint64_t seed = 1; seed <= kMostRuns && (seed <= kFixedRuns || !covered(sum, sum.shards[0])); ++seed) {
    simulate(seed, sum, writers);
  }
  tell(sum);
  BOOST_TEST((kSanitized || covered(sum, sum.shards[0])), "the runs miss a case:\n" << sum.describe());
}

}  // namespace

BOOST_AUTO_TEST_CASE(histories_are_linearizable) {
  simulate_until(false, [](const SimulationStatistics& sum, const ShardCoverage& shard) {
    return shard.applied > 1000 && shard.late > 0 && shard.unknown > 0 && shard.rebuilds > 0 && shard.served > 0 &&
           shard.forwarded > 0 && shard.at_follower > 0 && sum.lost_disks > 0 && sum.power_losses > 0;
  });
}

// Power failures take the ends of writers' logs: new identities, and causes that nobody has any more.
BOOST_AUTO_TEST_CASE(weak_levels_keep_their_promises) {
  simulate_until(true, [](const SimulationStatistics&, const ShardCoverage& shard) {
    return shard.rebuilds > 0 && shard.retired > 0 && shard.quorum_writes > 0 && shard.hinted_writes > 0 &&
           shard.blind_writes > 0 && shard.quorum_reads > 0 && shard.required > 0;
  });
}

BOOST_AUTO_TEST_CASE(all_levels_keep_their_promises_while_nodes_join_and_leave) {
  GroupSimulator::Statistics sum;
  for (uint64_t seed = 1; seed <= kMovingRuns; ++seed) simulate_moves(seed, sum);
  tell(sum);
  BOOST_TEST(sum.shards[0].crashes_in_moves > 0u);
  BOOST_TEST(sum.shards[0].required > 0u);
}

BOOST_AUTO_TEST_CASE(a_record_whose_cause_is_lost_is_joined) {
  uint64_t orphans = 0;
  for (uint64_t seed = 1; seed <= 5; ++seed) orphans += run_lost_cause(seed);
  BOOST_TEST(orphans > 0u);
}

BOOST_AUTO_TEST_CASE(a_thousand_restarts_leave_little_behind) {
  const Footprint left = run_restarts(1, kRestarts);
  std::printf("%zu writers retired: clocks of %zu entries, rows of %zu bytes, messages of %zu bytes, %zu logs named\n",
              left.retired, left.clock_entries, left.row_bytes, left.message_bytes, left.dictionary);
  BOOST_TEST(left.counter == std::to_string(kRestarts + 2));
  BOOST_TEST(left.retired >= kRestarts);
  BOOST_TEST(left.clock_entries <= 4u);
  BOOST_TEST(left.logs <= 3u);
  BOOST_TEST(left.row_bytes < 250u);
  BOOST_TEST(left.message_bytes < 500u);
  BOOST_TEST(left.dictionary <= kRestarts + 3);
}

BOOST_AUTO_TEST_CASE(a_backlog_stays_on_disk_and_spreads_in_slices) {
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 2, .usual = 6, .deep = 200}); ++seed) {
    const Healing healing = run_backlog(seed, seed % 2 == 0 ? 5 : 3, 3000);
    BOOST_TEST(healing.rebuilds == 0u, "seed " << seed);
    BOOST_TEST(healing.backlog_bytes > 1'500'000u);
    BOOST_TEST(healing.memory_bytes < healing.backlog_bytes / 8);
    BOOST_TEST(healing.unsettled_bytes < healing.backlog_bytes / 20);
    BOOST_TEST(healing.unspread_bytes < healing.backlog_bytes / 20);
  }
}

BOOST_AUTO_TEST_CASE(a_seed_repeats_its_run) {
  for (uint64_t seed = 1; seed <= kRepeatedRuns; ++seed) {
    for (const bool writers : {false, true}) {
      GroupSimulator::Statistics first, second;
      simulate(seed, first, writers);
      simulate(seed, second, writers);
      BOOST_TEST((first == second), "seed " << seed);
    }
  }
}

BOOST_AUTO_TEST_CASE(new_seeds_are_too) {
  GroupSimulator::Statistics sum;
  with_new_seeds(kNewRuns, [&sum](uint64_t seed) { simulate(seed, sum); });
  tell(sum);
}

BOOST_AUTO_TEST_CASE(new_seeds_with_writers_are_too) {
  GroupSimulator::Statistics sum;
  with_new_seeds(kNewRuns, [&sum](uint64_t seed) { simulate(seed, sum, true); });
  tell(sum);
}

// Repeats the runs of CAPSTAN_SEED, or of seed 1. CAPSTAN_STORY prints their events.
BOOST_AUTO_TEST_CASE(the_seed_that_is_asked_for) {
  const char* const asked = std::getenv("CAPSTAN_SEED");
  const uint64_t seed = asked == nullptr ? 1 : std::stoull(asked);
  GroupSimulator::Statistics sum;
  simulate(seed, sum);
  simulate(seed, sum, true);
  simulate_moves(seed, sum);
  tell(sum);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
