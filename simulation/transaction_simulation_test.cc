// Transactions across shards are strictly serializable under faults in every phase, and lose no weak write. Mutants of
// the protocol show that the simulator would notice otherwise.
#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "base/random_testing.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "simulation/list_append_check.h"
#include "simulation/transaction_simulator.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(transaction_simulation_test)

namespace {

#ifdef CAPSTAN_SANITIZED
constexpr int kMilliseconds = 1000;
#else
constexpr int kMilliseconds = 3000;
#endif

void simulate(uint64_t seed, TransactionStatistics& sum, bool with_moves = false) {
  BOOST_TEST_CHECKPOINT("seed " << seed);  // for a CHECK that fails
  SimulatedCluster::Options options = TransactionSimulator::options_of(seed);
  if (with_moves) {
    options.nodes = MembershipWorkload::kNodes;
    options.elastic = true;
  }
  const std::string violation = TransactionSimulator(seed, std::move(options), {}, sum).run(kMilliseconds);
  BOOST_REQUIRE_MESSAGE(violation.empty(), "seed " << seed << ": " << violation);
}

std::string run_with_large_keys(uint64_t seed, const std::optional<FaultPlan>& plan, TransactionStatistics& sum) {
  BOOST_TEST_CHECKPOINT("seed " << seed);
  SimulatedCluster::Options options = TransactionSimulator::options_of(seed);
  options.settings.bulk_threshold = LargeKeyWorkload::kBulkThreshold;
  TransactionSimulator simulator(seed, std::move(options), plan, sum);
  simulator.add_large_keys();
  return simulator.run(kMilliseconds);
}

void print(const TransactionStatistics& sum) { std::fputs(sum.describe().c_str(), stdout); }

ObservedTransaction committed(uint64_t begin, uint64_t end, std::vector<CommandWords> commands,
                              std::vector<std::string> replies) {
  return {std::move(commands), begin, end, ObservedTransaction::Fate::kCommitted, std::move(replies)};
}

}  // namespace

BOOST_AUTO_TEST_CASE(the_check_finds_anomalies) {
  const CommandWords append_a{"rpush", "log-a", "x"}, append_b{"rpush", "log-b", "y"};
  const CommandWords read_a{"lrange", "log-a", "0", "-1"}, read_b{"lrange", "log-b", "0", "-1"};
  const std::string first = ":1\r\n", none = "*0\r\n", x = "*1\r\n$1\r\nx\r\n", y = "*1\r\n$1\r\ny\r\n";
  const ObservedTransaction both = committed(1, 4, {append_a, append_b}, {first, first});
  const auto check = [](const std::vector<ObservedTransaction>& history, const std::vector<std::string>& b = {"y"}) {
    return check_list_appends(history, {{"log-a", {"x"}}, {"log-b", b}});
  };
  const std::string_view cycle = "not strictly serializable";
  BOOST_TEST(check({both, committed(2, 3, {read_a, read_b}, {x, y}), committed(2, 5, {read_a}, {none})}) == "");
  BOOST_TEST(check({both, committed(2, 3, {read_a, read_b}, {x, none})}).starts_with(cycle), "a torn read");
  BOOST_TEST(check({both, committed(5, 6, {read_a}, {none})}).starts_with(cycle), "a stale read");
  BOOST_TEST(
      check({committed(1, 3, {read_b, append_a}, {none, first}), committed(2, 4, {read_a, append_b}, {none, first})})
          .starts_with(cycle),
      "write skew");
  BOOST_TEST(check({ObservedTransaction{both.commands}}, {}).starts_with("half a transaction"));
  BOOST_TEST(check({both}, {"y", "y"}).starts_with("an append took effect twice"));
  BOOST_TEST(check({both, committed(2, 3, {read_a}, {y})}).starts_with("a read is no prefix"));
}

BOOST_AUTO_TEST_CASE(new_seeds_keep_all_promises) {
  TransactionStatistics sum;
  with_new_seeds(2, [&sum](uint64_t seed) { simulate(seed, sum); });
  print(sum);
}

BOOST_AUTO_TEST_CASE(large_writes_are_atomic) {
  TransactionStatistics sum;
  with_new_seeds(4, [&sum](uint64_t seed) {
    const std::string violation = run_with_large_keys(seed, {}, sum);
    BOOST_REQUIRE_MESSAGE(violation.empty(), "seed " << seed << ": " << violation);
  });
  print(sum);
  BOOST_TEST(std::min({sum.large_keys.strong_writes, sum.large_keys.weak_writes, sum.large_keys.reads}) > 0u);
}

// Runs CAPSTAN_SEED, or seed 3 twice. CAPSTAN_STORY prints the events.
BOOST_AUTO_TEST_CASE(the_seed_that_is_asked_for) {
  const char* const asked = std::getenv("CAPSTAN_SEED");
  TransactionStatistics first;
  simulate(asked == nullptr ? 3 : std::stoull(asked), first);
  print(first);
  if (asked != nullptr) return;
  TransactionStatistics second;
  simulate(3, second);
  BOOST_TEST((first == second), "a seed repeats its run: " << second.describe());
}

// The remaining tests take many seeds.
#ifndef CAPSTAN_SANITIZED

namespace {

using Phase = FaultPlan::Phase;
using Victim = FaultPlan::Victim;
using Fault = FaultPlan::Fault;

constexpr uint64_t kMostRuns = 40;

bool covers_everything(const TransactionStatistics& sum) {
  const TransactionWorkload::Coverage& clients = sum.clients;
  return sum.faults.size() == size_t{2} * FaultPlan::kPhases * FaultPlan::kFaults &&
         std::min({clients.committed, clients.unknown, clients.refused, clients.watch_passed, clients.watch_failed,
                   clients.retried, clients.repeated, clients.session_reads, clients.weak_writes, clients.scripts,
                   sum.batches, sum.restored_branches, sum.concurrent_weak_writes}) > 0;
}

// Requires that one of the first seeds reports a violation, and that it reports none without the mutant.
void expect_caught(TransactionMutant mutant, const FaultPlan& plan) {
  const bool has_large_keys = mutant == TransactionMutant::kForgetsPreparedStaging;
  const auto run = [&](uint64_t seed, TransactionMutant active) {
    TransactionStatistics sum;
    const ActiveMutant switched_on(active);
    if (has_large_keys) return run_with_large_keys(seed, plan, sum);
    std::string violation = TransactionSimulator(seed, TransactionSimulator::options_of(seed), plan, sum).run(1000);
    return violation;
  };
  for (uint64_t seed = 1; seed <= kMostRuns; ++seed) {
    const std::string violation = run(seed, mutant);
    if (violation.empty()) continue;
    BOOST_TEST_MESSAGE("seed " << seed << ": " << violation);
    BOOST_TEST(run(seed, TransactionMutant::kNone) == "", "seed " << seed << " fails without the mutant");
    return;
  }
  BOOST_ERROR("the mutant is not caught");
}

}  // namespace

BOOST_AUTO_TEST_CASE(transactions_survive_every_fault_in_every_phase) {
  TransactionStatistics sum;
  for (uint64_t seed = 1; seed <= kMostRuns && !covers_everything(sum); ++seed) simulate(seed, sum);
  print(sum);
  BOOST_TEST(covers_everything(sum), "the runs miss a case: " << sum.describe());
}

BOOST_AUTO_TEST_CASE(transactions_survive_nodes_that_join_and_leave) {
  TransactionStatistics sum;
  simulate(1, sum, true);
  print(sum);
  BOOST_TEST((sum.clients.committed > 0 && sum.restored_branches > 0));
}

// ---- mutants

BOOST_AUTO_TEST_CASE(mutant_reopens_a_lost_branch) {
  expect_caught(TransactionMutant::kReopensLostBranch,
                {Phase::kExecuting, {{Victim::kParticipant, Fault::kLeaderTransfer}}, true});
}

BOOST_AUTO_TEST_CASE(mutant_does_not_confirm_readers) {
  expect_caught(TransactionMutant::kReadersDoNotConfirm,
                {Phase::kExecuting, {{Victim::kParticipant, Fault::kLostQuorum}}});
}

BOOST_AUTO_TEST_CASE(mutant_forgets_the_locks_of_a_prepared_branch) {
  expect_caught(
      TransactionMutant::kForgetsPreparedLocks,
      {Phase::kDeciding, {{Victim::kCoordinator, Fault::kCrash}, {Victim::kParticipant, Fault::kLeaderTransfer}}});
}

BOOST_AUTO_TEST_CASE(a_new_leader_that_deletes_prepared_chunks_is_caught) {
  expect_caught(TransactionMutant::kForgetsPreparedStaging,
                {Phase::kDeciding, {{Victim::kParticipant, Fault::kLeaderTransfer}}});
}

BOOST_AUTO_TEST_CASE(mutant_answers_a_participant_without_a_quorum) {
  expect_caught(
      TransactionMutant::kUnconfirmedStatus,
      {Phase::kDeciding, {{Victim::kCoordinator, Fault::kLostQuorum}, {Victim::kParticipant, Fault::kLeaderTransfer}}});
}

BOOST_AUTO_TEST_CASE(mutant_presumes_that_a_running_transaction_has_aborted) {
  expect_caught(TransactionMutant::kPresumesRunningAborted,
                {Phase::kExecuting,
                 {{Victim::kParticipant, Fault::kSlowLink}, {Victim::kOtherParticipant, Fault::kLeaderTransfer}}});
}

BOOST_AUTO_TEST_CASE(mutant_forgets_a_decision_early) {
  expect_caught(TransactionMutant::kForgetsDecisionEarly,
                {Phase::kCommitting, {{Victim::kParticipant, Fault::kCrash}}});
}

BOOST_AUTO_TEST_CASE(mutant_overwrites_weak_writes) {
  expect_caught(TransactionMutant::kOverwritesWeakWrites,
                {Phase::kDeciding, {{Victim::kParticipant, Fault::kSlowLink}}});
}

#endif

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
