// A cluster grows and shrinks under faults in every phase of its splits and merges. Its histories stay strictly
// serializable, and it loses no write. Mutants of the protocol show that the simulator would notice otherwise.
#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "base/random_testing.h"
#include "cluster/map/transfer_mutant.h"
#include "simulation/resharding_simulator.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(resharding_simulation_test)

namespace {

const std::vector<ClusterShape> kFullJourney{{1, 1, 1}, {1, 1, 2}, {1, 5, 8}, {3, 5, 3}, {3, 5, 1}};
const std::vector<ClusterShape> kShortJourney{{1, 4, 1}, {1, 4, 2}, {1, 4, 1}};

void simulate(uint64_t seed, const std::vector<ClusterShape>& shapes, ReshardingStatistics& sum) {
  BOOST_TEST_CHECKPOINT("seed " << seed);  // for a CHECK that fails
  const std::string violation = ReshardingSimulator(seed, {shapes}, sum).run();
  BOOST_REQUIRE_MESSAGE(violation.empty(), "seed " << seed << ": " << violation);
}

void print(const ReshardingStatistics& sum) { std::fputs(sum.describe().c_str(), stdout); }

}  // namespace

// The faults depend on their coverage so far, so each run has its own and can be repeated alone.
BOOST_AUTO_TEST_CASE(new_seeds_keep_all_promises) {
  const bool is_deep = test_size({.deep = 1}) == 1;
  with_new_seeds({.sanitized = 1, .usual = 2, .deep = 1}, [is_deep](uint64_t seed) {
    ReshardingStatistics statistics;
    simulate(seed, is_deep ? kFullJourney : kShortJourney, statistics);
  });
}

// Runs CAPSTAN_SEED, or a short run twice. CAPSTAN_STORY prints the events.
BOOST_AUTO_TEST_CASE(the_seed_that_is_asked_for) {
  const char* const asked = std::getenv("CAPSTAN_SEED");
  ReshardingStatistics first;
  simulate(asked == nullptr ? 3 : std::stoull(asked), asked == nullptr || kSanitized ? kShortJourney : kFullJourney,
           first);
  print(first);
  if (asked != nullptr) return;
  ReshardingStatistics second;
  simulate(3, kShortJourney, second);
  BOOST_TEST((first == second), "a seed repeats its run: " << second.describe());
}

// The remaining tests take many seeds.
#ifndef CAPSTAN_SANITIZED

namespace {

using cluster::TransferMutant;
using Moment = TransferFault::Moment;
using Victim = TransferFault::Victim;
using Kind = TransferFault::Kind;

constexpr uint64_t kMostRuns = 40;

bool covers_everything(const ReshardingStatistics& sum) {
  const TransactionWorkload::Coverage& transactions = sum.transactions;
  const UniqueWriteWorkload::Coverage& writes = sum.writes;
  return sum.faults.is_complete() &&
         std::min({sum.cancelled_splits, sum.cancelled_merges, sum.failed_attempts, sum.beside_moves,
                   sum.faults.lost_disks, transactions.committed, transactions.retried, transactions.repeated,
                   transactions.watch_passed, transactions.session_reads, writes.local, writes.eventual, writes.strong,
                   writes.blind, writes.deletes, writes.flushes, writes.local_reads, writes.paused}) > 0;
}

// Requires that one of the first seeds loses a write, and that it reports nothing without the mutant.
void expect_caught(TransferMutant mutant, const TransferFault& fault) {
  const auto run = [&fault](uint64_t seed, TransferMutant active) {
    ReshardingStatistics sum;
    const ActiveMutant switched_on(active);
    std::string violation = ReshardingSimulator(seed, {{{1, 5, 3}, {1, 5, 4}}, fault}, sum).run();
    return violation;
  };
  constexpr uint64_t kMostSeeds = 200;  // the rarest mutant shows in about one seed of twenty
  for (uint64_t seed = 1; seed <= kMostSeeds; ++seed) {
    const std::string violation = run(seed, mutant);
    if (violation.empty()) continue;
    BOOST_TEST_MESSAGE("seed " << seed << ": " << violation);
    BOOST_TEST(run(seed, TransferMutant::kNone) == "", "seed " << seed << " fails without the mutant");
    if (violation.starts_with("a write is lost")) return;
  }
  BOOST_ERROR("the mutant is not caught");
}

}  // namespace

BOOST_AUTO_TEST_CASE(transfers_survive_every_fault_in_every_phase) {
  ReshardingStatistics sum;
  const std::vector<ClusterShape> with_all_roles{{1, 5, 2}, {1, 5, 3}, {1, 5, 1}};
  for (uint64_t seed = 1; seed <= kMostRuns && !covers_everything(sum); ++seed)
    simulate(seed, seed == 1 ? kFullJourney : with_all_roles, sum);
  print(sum);
  BOOST_TEST(covers_everything(sum), "the runs miss a case: " << sum.describe());
}

// ---- mutants

BOOST_AUTO_TEST_CASE(mutant_reports_before_its_writes_have_settled) {
  expect_caught(TransferMutant::kReportsBeforeWritesSettle,
                {Moment::kDraining, Victim::kSourceFollower, Kind::kReachesOnlyDriver, 300});
}

BOOST_AUTO_TEST_CASE(mutant_accepts_the_report_of_an_earlier_attempt) {
  expect_caught(TransferMutant::kAcceptsEarlierReports,
                {Moment::kDraining, Victim::kSourceFollower, Kind::kSlowLinks, 2500});
}

BOOST_AUTO_TEST_CASE(mutant_ignores_nodes_without_a_replica) {
  expect_caught(TransferMutant::kIgnoresNodesWithoutReplica,
                {Moment::kDraining, Victim::kWithoutReplica, Kind::kPartition, 300});
}

BOOST_AUTO_TEST_CASE(mutant_cancels_an_attempt_only_in_the_map) {
  expect_caught(TransferMutant::kCancelsOnlyInTheMap,
                {Moment::kReleasing, Victim::kSourceLeader, Kind::kLateSteps, 1500});
}

#endif

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
