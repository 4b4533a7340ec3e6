#include "lmdb-store/io/disk_budget.h"

#include <boost/test/unit_test.hpp>

#include "base/random.h"
#include "lmdb-store/testing/fault_file.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(disk_budget_test)

namespace {

constexpr uint64_t kMib = 1 << 20;

struct Volume {
  Volume() {
    files.set_volume_size(1000 * kMib);
    budget.set_reserve(100 * kMib);
  }
  void use(uint64_t megabytes) { BOOST_REQUIRE(files.allocate(static_cast<int64_t>(megabytes * kMib))); }

  FaultFileSystem files{1};
  DiskBudget budget{files};
};

}  // namespace

BOOST_AUTO_TEST_CASE(optional_work_stops_before_writes_and_writes_before_deletions) {
  Random random(1);
  for (int round = 0; round < 1000; ++round) {
    const DiskSpace space{.free_bytes = random.below(4000 * kMib), .reserve_bytes = 16 * kMib << random.below(6)};
    const auto stops_first = [&](DiskUse first, DiskUse second) { return space.room(first) <= space.room(second); };
    BOOST_REQUIRE(stops_first(DiskUse::kLogHistory, DiskUse::kMerge));
    BOOST_REQUIRE(stops_first(DiskUse::kMerge, DiskUse::kOptionalCopy));
    BOOST_REQUIRE(stops_first(DiskUse::kOptionalCopy, DiskUse::kNewData));
    BOOST_REQUIRE(stops_first(DiskUse::kNewData, DiskUse::kLargeWrite));
    BOOST_REQUIRE(stops_first(DiskUse::kLargeWrite, DiskUse::kShrinking));
    BOOST_REQUIRE(space.room(DiskUse::kRequired) == space.free_bytes);
  }
}

BOOST_AUTO_TEST_CASE(no_write_takes_the_space_that_writes_need_to_resume) {
  DiskSpace space{.free_bytes = 100 * kMib, .reserve_bytes = 64 * kMib};
  for (const DiskUse use : {DiskUse::kNewData, DiskUse::kStagedCopy, DiskUse::kLargeWrite}) {
    DiskSpace emptied = space;
    emptied.free_bytes -= space.room(use);
    emptied.reusable_bytes = 1000 * kMib;
    BOOST_TEST(emptied.allows(DiskUse::kNewData));
  }
}

BOOST_FIXTURE_TEST_CASE(a_claim_keeps_its_space_from_optional_work_until_it_is_written_or_dropped, Volume) {
  Result<DiskClaim> first = budget.claim("/", DiskUse::kMerge, 500 * kMib);
  BOOST_REQUIRE(first.ok());
  const Result<DiskClaim> second = budget.claim("/", DiskUse::kMerge, 400 * kMib);
  BOOST_TEST(second.error().message == "needs 1101 MiB of free disk space");
  BOOST_TEST(budget.claim("/", DiskUse::kRequired, 900 * kMib).ok());
  BOOST_TEST(budget.measure("/").allows(DiskUse::kNewData, 900 * kMib));
  use(200);
  BOOST_TEST(first->note_written(200 * kMib).ok());
  BOOST_TEST(budget.measure("/").room(DiskUse::kMerge) == 300 * kMib);
  *first = DiskClaim();
  BOOST_TEST(budget.measure("/").room(DiskUse::kMerge) == 600 * kMib);
}

BOOST_FIXTURE_TEST_CASE(a_claim_fails_when_others_have_used_the_space_above_its_floor, Volume) {
  Result<DiskClaim> claim = budget.claim("/", DiskUse::kOptionalCopy, 10 * kMib);
  use(900);
  BOOST_TEST(claim->note_written(0).ok());
  use(1);
  BOOST_TEST((claim->note_written(0).error().code == ErrorCode::kFull));
}

BOOST_FIXTURE_TEST_CASE(a_compaction_that_frees_space_may_use_most_of_what_is_left, Volume) {
  use(992);
  BOOST_TEST(budget.claim("/", DiskUse::kShrinking, 6 * kMib).ok());
  BOOST_TEST(!budget.claim("/", DiskUse::kShrinking, 7 * kMib).ok());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
