// Pipelines keep their order, time stands still in a script, and the consistency options hold on every path, under
// faults, splits and merges. Mutants show that the simulator would notice otherwise.
#include <boost/test/unit_test.hpp>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "base/random_testing.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "simulation/connections/connection_simulator.h"
#include "simulation/connections/scenarios.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(connection_simulation_test)

namespace {

using Plan = ConnectionSimulator::Plan;

constexpr int kMilliseconds = 3000;

const Plan kPlans[] = {
    {.pipelines = true, .scenarios = {scenarios::a_write_shows_earlier_ones, scenarios::reads_follow_writes}},
    {.pipelines = true, .first_protocol = kOldestProtocol},
    {.scenarios = {scenarios::keys_expire_on_time, scenarios::keys_expire_during_a_script,
                   scenarios::fields_expire_during_a_script, scenarios::options_show_a_weak_write,
                   scenarios::timeouts_end_requests, scenarios::waits_take_one_job,
                   scenarios::retries_get_the_first_reply, scenarios::tracking_skips_own_writes,
                   scenarios::failed_sorts_keep_siblings}},
    {.scenarios = {scenarios::flushall_is_atomic, scenarios::flushall_is_atomic,
                   scenarios::flushall_follows_weak_writes}},
};

// Returns a plan for the mixed pipelines. Its features vary with the seed, independently of the number of nodes.
Plan mixed_plan(uint64_t seed) {
  return {.pipelines = seed % 5 < 2,
          .scenarios = {scenarios::mixes_keep_the_released_orders, scenarios::mixes_keep_the_released_orders,
                        scenarios::mixes_keep_the_order_key},
          .order = PipelineOrder::kKey,
          .first_protocol = seed % 2 == 0 ? kNewestProtocol : kOldestProtocol,
          .notifies = seed % 7 < 3};
}

// Returns the traces.
std::vector<uint64_t> simulate(uint64_t seed, Findings& sum) {
  BOOST_TEST_CHECKPOINT("seed " << seed);  // for a CHECK that fails
  std::vector<uint64_t> traces;
  const auto run = [&](const Plan& plan, int milliseconds) {
    traces.push_back(ConnectionSimulator(seed, plan, sum).run(milliseconds));
    BOOST_CHECK_MESSAGE(sum.violation.empty(), "seed " << seed << ": " << sum.violation);
    sum.violation.clear();
  };
  for (const Plan& plan : kPlans) run(plan, kMilliseconds);
  run(mixed_plan(seed), kSanitized ? 500 : kMilliseconds / 2);
  return traces;
}

void print(const Findings& sum) {
  for (const auto& [promise, count] : sum.checked) std::printf("%8lu  %s\n", count, promise.c_str());
}

}  // namespace

BOOST_AUTO_TEST_CASE(new_seeds_keep_all_promises) {
  constexpr size_t kPromises = 39;
  Findings sum;
  with_new_seeds({.sanitized = 1, .usual = 9}, [&sum](uint64_t seed) { simulate(seed, sum); });
  print(sum);
  BOOST_TEST((kSanitized || sum.checked.size() == kPromises), "a promise was never checked");
}

// Runs CAPSTAN_SEED, or seed 1 twice. CAPSTAN_STORY prints the events.
BOOST_AUTO_TEST_CASE(the_seed_that_is_asked_for) {
  const char* const asked = std::getenv("CAPSTAN_SEED");
  Findings sum;
  const std::vector<uint64_t> traces = simulate(asked == nullptr ? 1 : std::stoull(asked), sum);
  print(sum);
  if (asked == nullptr && !kSanitized) BOOST_TEST(simulate(1, sum) == traces, "a seed repeats its run");
}

// The remaining tests take many seeds.
#ifndef CAPSTAN_SANITIZED

namespace {

// Returns the first seed that breaks the promise.
uint64_t expect_broken(const std::string& promise, const Plan& plan) {
  constexpr uint64_t kMostRuns = 60;
  for (uint64_t seed = 1; seed <= kMostRuns; ++seed) {
    Findings findings;
    ConnectionSimulator(seed, plan, findings).run(kMilliseconds);
    if (!findings.violation.starts_with(promise)) continue;
    BOOST_TEST_MESSAGE("seed " << seed << ": " << findings.violation);
    return seed;
  }
  BOOST_ERROR("the mutant is not caught");
  return 1;
}

// The control: the same run without the mutant.
void expect_kept(uint64_t seed, const Plan& plan) {
  Findings findings;
  ConnectionSimulator(seed, plan, findings).run(kMilliseconds);
  BOOST_TEST(findings.violation.empty(), "seed " << seed << ": " << findings.violation);
}

void expect_caught(TransactionMutant mutant, const Plan& plan, const std::string& promise) {
  uint64_t seed = 0;
  {
    const ActiveMutant switched_on(mutant);
    seed = expect_broken(promise, plan);
  }
  expect_kept(seed, plan);
}

void expect_caught(TransactionMutant mutant, Actor::Scenario scenario, const std::string& promise, size_t actors = 6) {
  expect_caught(mutant, Plan{.scenarios = std::vector(actors, scenario)}, promise);
}

}  // namespace

BOOST_AUTO_TEST_CASE(mutant_orders_a_pipeline_only_within_each_shard) {
  // A gap needs a crash in the middle of a pipeline.
  Plan ordered{.pipelines = true};
  ordered.crash_chance = 0.003;
  Plan unordered = ordered;
  unordered.order = PipelineOrder::kShard;
  for (const char* const promise : {"requests take effect in order", "a broken connection leaves a prefix"})
    expect_kept(expect_broken(promise, unordered), ordered);
}

BOOST_AUTO_TEST_CASE(mutant_lets_a_read_pass_writes) {
  expect_caught(TransactionMutant::kReadsPassWrites, scenarios::reads_follow_writes, "a read follows");
}

BOOST_AUTO_TEST_CASE(mutant_starts_a_run_before_the_last_is_decided) {
  expect_caught(TransactionMutant::kRunsOverlap, scenarios::a_write_shows_earlier_ones, "a read sees");
}

BOOST_AUTO_TEST_CASE(mutant_commits_a_run_shard_by_shard) {
  expect_caught(TransactionMutant::kRunsCommitSeparately, Plan{.pipelines = true, .crash_chance = 0.003},
                "a broken connection leaves a prefix");
}

BOOST_AUTO_TEST_CASE(mutant_scans_past_a_prepared_run) {
  expect_caught(TransactionMutant::kScansIgnoreLocks, scenarios::a_write_shows_earlier_ones, "a scan sees");
}

BOOST_AUTO_TEST_CASE(mutant_passes_queued_requests) {
  expect_caught(TransactionMutant::kPassesQueuedRequests, scenarios::mixes_keep_the_released_orders, "a request sees",
                2);
  expect_caught(TransactionMutant::kPassesQueuedRequests, scenarios::mixes_keep_the_order_key, "a request sees", 2);
}

BOOST_AUTO_TEST_CASE(mutant_publishes_before_earlier_writes) {
  expect_caught(TransactionMutant::kMessagesPassWrites, scenarios::mixes_keep_the_released_orders, "a message follows",
                2);
}

BOOST_AUTO_TEST_CASE(mutant_lets_a_weak_write_pass_strong_ones) {
  expect_caught(TransactionMutant::kWeakWritesPassStrong, scenarios::mixes_keep_the_order_key, "a write follows", 2);
}

BOOST_AUTO_TEST_CASE(mutant_ignores_the_keys_in_the_order_key) {
  expect_caught(TransactionMutant::kIgnoresKeys, scenarios::mixes_keep_the_order_key, "a request sees", 2);
}

BOOST_AUTO_TEST_CASE(mutant_passes_a_weak_script_that_has_become_a_transaction) {
  expect_caught(TransactionMutant::kPassesConvertedRequests, scenarios::mixes_keep_the_order_key, "a request sees", 2);
}

BOOST_AUTO_TEST_CASE(mutant_lets_keys_expire_during_a_script) {
  expect_caught(TransactionMutant::kIgnoresTimeWindows, scenarios::keys_expire_during_a_script,
                "a script sees expiring keys");
}

BOOST_AUTO_TEST_CASE(mutant_shows_a_script_expired_fields) {
  expect_caught(TransactionMutant::kIgnoresTimeWindows, scenarios::fields_expire_during_a_script,
                "a script sees expiring fields");
}

BOOST_AUTO_TEST_CASE(mutant_ignores_session_across_shards) {
  expect_caught(TransactionMutant::kIgnoresSession, scenarios::session_shows_a_weak_write, "SESSION");
}

BOOST_AUTO_TEST_CASE(mutant_flushes_before_the_weak_writes_of_its_node) {
  expect_caught(TransactionMutant::kFlushPassesWeakWrites, scenarios::flushall_follows_weak_writes, "FLUSHALL removes",
                1);
}

BOOST_AUTO_TEST_CASE(mutant_refuses_a_wait_whose_home_has_changed) {
  expect_caught(TransactionMutant::kTakesClaimForReply, scenarios::waits_take_one_job, "a wait with an ID");
}

BOOST_AUTO_TEST_CASE(mutant_decides_the_siblings_of_a_failed_sort) {
  expect_caught(TransactionMutant::kCopyDecidesSiblings, scenarios::failed_sorts_keep_siblings, "a failed SORT");
}

BOOST_AUTO_TEST_CASE(mutant_refuses_a_retry_after_a_split) {
  expect_caught(TransactionMutant::kConfinesRetries, scenarios::retries_get_the_first_reply, "a retry");
}

#endif

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
