// The model's properties over the real code (docs/internals/model.md), and the proof that they would notice a broken
// rule: every mutant is caught. A longer run, with seeds never used before:
//   CAPSTAN_RUNS=100 quorum-testing-tests --run_test=model_test/new_seeds_do_too
//
// Broken rules about terms, votes and leases are caught where those are: consensus/testing/simulation_test.cc,
// mutant_test.cc.
#include <boost/test/unit_test.hpp>
#include <cstdio>
#include <string>

#include "base/random_testing.h"
#include "quorum/model/mutant.h"
#include "quorum/testing/model_world.h"

namespace capstan {

namespace {

constexpr int kSteps = 250;
const uint64_t kRuns = test_size({.sanitized = 200, .usual = 3000});

struct Met {
  const char* what;
  uint64_t ModelStatistics::*count;
};
constexpr Met kMet[] = {
    {"records", &ModelStatistics::records},
    {"of R", &ModelStatistics::agreed},
    {"STRONG reads", &ModelStatistics::strong_reads},
    {"STRONG reads that settle", &ModelStatistics::settled_reads},
    {"commands as Redis has them", &ModelStatistics::plain},
    {"remembered results", &ModelStatistics::remembered},
    {"siblings", &ModelStatistics::siblings},
    {"resolved", &ModelStatistics::resolved},
    {"expired", &ModelStatistics::expired},
    {"acknowledged at W", &ModelStatistics::acked},
    {"hints", &ModelStatistics::hints},
    {"reads of R replicas", &ModelStatistics::reads},
    {"cuts", &ModelStatistics::cuts},
    {"power losses", &ModelStatistics::power_losses},
    {"lost disks", &ModelStatistics::lost_disks},
    {"rebuilds", &ModelStatistics::rebuilds},
    {"that started over", &ModelStatistics::restarted_rebuilds},
    {"retired writers", &ModelStatistics::retired},
};

// The violation, or nothing.
std::string run(uint64_t seed, ModelStatistics* statistics = nullptr) {
  ModelWorld world(seed);
  try {
    world.run(kSteps);
  } catch (const std::exception& violation) {
    return "seed " + std::to_string(seed) + ": " + violation.what();
  }
  if (statistics == nullptr) return {};
  for (const Met& met : kMet) statistics->*met.count += world.statistics().*met.count;
  return {};
}

struct MutantCase {
  Mutant mutant;
  const char* name;
  uint64_t limit;      // runs within which it must be caught
  uint64_t first = 1;  // where they begin
};
constexpr MutantCase kMutants[] = {
    {Mutant::kNoNetEffect, "no net effect", 100},
    {Mutant::kAppliedBeforeContext, "applied before context", 100},
    {Mutant::kLateTtl, "late TTL", 400},
    {Mutant::kReplayAmendmentTwice, "replay amendment twice", 400},
    {Mutant::kRemoveIgnoresContext, "remove ignores context", 100},
    {Mutant::kPutKeepsCovered, "put keeps covered versions", 100},
    {Mutant::kPutDropsConcurrent, "put drops concurrent versions", 100},
    {Mutant::kContributionOfAgreed, "contribution of R", 100},
    {Mutant::kOlderAdditiveCounts, "older additive counts", 400},
    {Mutant::kDigestWithoutAmendments, "digest without amendments", 100},
    {Mutant::kOverAsContext, "over as context", 400},
    {Mutant::kSingleKeyRepair, "single key repair", 100},
    {Mutant::kReuseWriterIdentity, "reuse writer identity", 400},
    {Mutant::kNoTtlRepeat, "no TTL repeat", 400},
    {Mutant::kRebuildAtMaximum, "rebuild at maximum", 400},
    {Mutant::kRebuildFromMinimum, "rebuild from minimum", 200, 2900},  // once in some thousands of runs
    {Mutant::kRebuildAnySource, "rebuild from any source", 3000},
    {Mutant::kServeWhileRebuilding, "serve while rebuilding", 400},
    {Mutant::kFlushWithoutSync, "flush without sync", 400},
    {Mutant::kCutAboveSettled, "cut above settled", 400},
    {Mutant::kClaimRebuilt, "claim rebuilt", 200, 47900},  // once in some ten thousands
    {Mutant::kHintWithoutContext, "hint without context", 3000},
    {Mutant::kNoGate, "no gate", 1000},
    {Mutant::kReadUnsettled, "unsettled STRONG read", 100},
    {Mutant::kNewLeaderSettlesHeld, "new leader settles held", 400},
    {Mutant::kRetireHomesOnly, "retire homes only", 200, 4500},  // once in some thousands
};

}  // namespace

BOOST_AUTO_TEST_SUITE(model_test)

BOOST_AUTO_TEST_CASE(every_run_keeps_the_models_promises) {
  ModelStatistics sum;
  for (uint64_t seed = 1; seed <= kRuns; ++seed) BOOST_REQUIRE_EQUAL(run(seed, &sum), "");
  for (const Met& met : kMet) {
    const uint64_t count = sum.*met.count;
    std::printf("%10lu %s\n", count, met.what);
    BOOST_TEST(count > kRuns / 10, met.what << ": what is not met is not tested");
  }
}

BOOST_AUTO_TEST_CASE(new_seeds_do_too) {
  with_new_seeds(500, [](uint64_t seed) { BOOST_REQUIRE_EQUAL(run(seed), ""); });
}

BOOST_AUTO_TEST_CASE(every_mutant_is_caught) {
  for (const MutantCase& broken : kMutants) {
    if (kSanitized && broken.limit > 100) continue;  // mutants test the checks rather than the use of memory
    set_mutant(broken.mutant);
    std::string caught;
    uint64_t seed = broken.first;
    while ((caught = run(seed)).empty() && seed + 1 < broken.first + broken.limit) ++seed;
    set_mutant(Mutant::kNone);
    BOOST_TEST(!caught.empty(), broken.name << " is not caught in " << broken.limit << " runs");
    BOOST_TEST(run(seed) == "");  // so it was the mutant
    std::printf("%-30s caught by %.100s\n", broken.name, caught.substr(0, caught.find('\n')).c_str());
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
