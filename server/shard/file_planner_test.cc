#include "server/shard/file_planner.h"

#include <boost/test/unit_test.hpp>

#include "base/random.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(file_planner_test)

namespace {

using Kind = FileJob::Kind;
using lmdb_store::DiskUse;

constexpr uint64_t kFileBytes = 100 << 20;

FileFacts wasteful_file() { return {.file_bytes = kFileBytes, .used_bytes = 60 << 20, .compacted_bytes = 20 << 20}; }

FileFacts random_file_facts(Random& random) {
  const uint64_t used_bytes = random.below(kFileBytes);
  return {.file_bytes = kFileBytes,
          .used_bytes = used_bytes,
          .compacted_bytes = random.below(used_bytes + 1),
          .is_damaged = random.chance(0.2),
          .is_untidy = random.chance(0.2),
          .is_requested = random.chance(0.2),
          .is_kept = random.chance(0.2),
          .was_cleared = random.chance(0.2),
          .running = static_cast<Rewrite>(random.below(4)),
          .is_running_on_request = random.chance(0.5),
          .flush = static_cast<FlushPhase>(random.below(5)),
          .is_in_transfer = random.chance(0.2),
          .is_disk_short = random.chance(0.2),
          .refuses_writes = random.chance(0.2),
          .last = static_cast<Rewrite>(random.below(4)),
          .has_last_failed = random.chance(0.5),
          .since_last_ms = random.between(0, 100'000)};
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_file_has_one_rewrite_at_a_time_and_a_salvage_runs_alone) {
  Random random(1);
  for (int round = 0; round < 20'000; ++round) {
    const FileFacts facts = random_file_facts(random);
    const Kind kind = plan_file_job(facts).kind;
    const bool is_rewriting = facts.running == Rewrite::kCompaction || facts.running == Rewrite::kSalvage ||
                              facts.flush == FlushPhase::kMerge;
    if (kind == Kind::kCompact) BOOST_REQUIRE(!is_rewriting && !facts.is_damaged);
    if (kind == Kind::kSalvage)
      BOOST_REQUIRE(!is_rewriting && (facts.flush == FlushPhase::kIdle || facts.flush == FlushPhase::kBetweenJobs));
    if (kind == Kind::kCancelCompaction) BOOST_REQUIRE(facts.is_damaged || !facts.is_running_on_request);
  }
}

BOOST_AUTO_TEST_CASE(nothing_holds_back_a_salvage_or_a_request_for_more_than_ten_seconds) {
  Random random(2);
  for (int round = 0; round < 20'000; ++round) {
    FileFacts facts = random_file_facts(random);
    facts.running = Rewrite::kNone;
    facts.flush = FlushPhase::kIdle;
    const Kind kind = plan_file_job(facts).kind;
    if (facts.is_damaged && facts.since_last_ms >= 10'000) BOOST_REQUIRE(kind == Kind::kSalvage);
    if (!facts.is_damaged && facts.is_requested) BOOST_REQUIRE(kind == Kind::kCompact);
  }
}

BOOST_AUTO_TEST_CASE(waste_is_removed_once_a_minute_but_at_once_while_writes_are_refused) {
  FileFacts facts = wasteful_file();
  const FileJob usual = plan_file_job(facts);
  BOOST_TEST((usual.kind == Kind::kCompact && usual.use == DiskUse::kShrinking));
  BOOST_TEST(usual.claim_bytes == facts.compacted_bytes);
  facts.last = Rewrite::kCompaction;
  facts.since_last_ms = 1000;
  BOOST_TEST((plan_file_job(facts).kind == Kind::kNone));
  facts.refuses_writes = facts.is_disk_short = true;
  BOOST_TEST((plan_file_job(facts).kind == Kind::kCompact && plan_file_job(facts).claim_bytes < usual.claim_bytes));
  facts.has_last_failed = true;
  BOOST_TEST((plan_file_job(facts).kind == Kind::kNone));
}

BOOST_AUTO_TEST_CASE(a_compaction_that_frees_nothing_leaves_the_reserve_alone) {
  FileFacts facts{.file_bytes = kFileBytes, .used_bytes = kFileBytes, .compacted_bytes = kFileBytes};
  BOOST_TEST((plan_file_job(facts).kind == Kind::kNone));
  facts.is_untidy = true;
  BOOST_TEST((plan_file_job(facts).use == DiskUse::kOptionalCopy));
  facts = wasteful_file();
  facts.is_kept = true;
  BOOST_TEST((plan_file_job(facts).use == DiskUse::kOptionalCopy));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
