// Histories of clients of simulated clusters (group_simulator.h) are linearizable, and nothing acknowledged is lost.
#include <boost/test/unit_test.hpp>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "base/random_testing.h"
#include "server/testing/group_simulator.h"
#include "server/testing/simulation_scenarios.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(group_simulation_test)

namespace {

constexpr int kMilliseconds = 5000;
#ifdef CAPSTAN_SANITIZED  // some thirty times slower
constexpr uint64_t kFixedRuns = 20;
constexpr size_t kRestarts = 200;
constexpr uint64_t kRepeatedRuns = 2;
#else
constexpr uint64_t kFixedRuns = 70;
constexpr size_t kRestarts = 1000;
constexpr uint64_t kRepeatedRuns = 6;
#endif

void simulate(uint64_t seed, GroupSimulator::Statistics& sum, bool writers = false) {
  BOOST_TEST_CHECKPOINT("seed " << seed);  // for a CHECK that fails
  GroupSimulator world(seed, GroupSimulator::options_of(seed), writers, sum);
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

}  // namespace

BOOST_AUTO_TEST_CASE(histories_are_linearizable) {
  GroupSimulator::Statistics sum;
  for (uint64_t seed = 1; seed <= kFixedRuns; ++seed) simulate(seed, sum);
  tell(sum);
  BOOST_TEST(sum.shards[0].applied > 1000u);
  BOOST_TEST((sum.shards[0].late > 0u || kFixedRuns < 70));  // rare
  BOOST_TEST(sum.shards[0].unknown > 0u);
  BOOST_TEST(sum.lost_disks > 0u);
  BOOST_TEST(sum.shards[0].rebuilds > 0u);
  BOOST_TEST(sum.shards[0].served > 0u);
  BOOST_TEST(sum.shards[0].forwarded > 0u);
  BOOST_TEST(sum.power_losses > 0u);
}

// Power failures take the ends of writers' logs: new identities, and causes that nobody has any more.
BOOST_AUTO_TEST_CASE(weak_levels_keep_their_promises) {
  GroupSimulator::Statistics sum;
  for (uint64_t seed = 1; seed <= kFixedRuns; ++seed) simulate(seed, sum, true);
  tell(sum);
  BOOST_TEST(sum.shards[0].rebuilds > 0u);
  BOOST_TEST(sum.shards[0].retired > 0u);
  BOOST_TEST(sum.shards[0].quorum_writes > 0u);
  BOOST_TEST(sum.shards[0].hinted_writes > 0u);
  BOOST_TEST(sum.shards[0].blind_writes > 0u);
  BOOST_TEST(sum.shards[0].quorum_reads > 0u);
  BOOST_TEST(sum.shards[0].required > 0u);
}

BOOST_AUTO_TEST_CASE(all_levels_keep_their_promises_while_nodes_join_and_leave) {
  GroupSimulator::Statistics sum;
  for (uint64_t seed = 1; seed <= kRepeatedRuns; ++seed) simulate_moves(seed, sum);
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
  for (uint64_t seed = 1; seed <= kRepeatedRuns; ++seed) {
    const Healing healing = run_backlog(seed, seed % 2 == 0 ? 5 : 3, 3000);
    BOOST_TEST(healing.rebuilds == 0u);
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
  with_new_seeds(50, [&sum](uint64_t seed) { simulate(seed, sum); });
  tell(sum);
}

BOOST_AUTO_TEST_CASE(new_seeds_with_writers_are_too) {
  GroupSimulator::Statistics sum;
  with_new_seeds(50, [&sum](uint64_t seed) { simulate(seed, sum, true); });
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
