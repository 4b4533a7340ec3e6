#include "lmdb-store/keyspace/flush_cost.h"

#include "lmdb-store/io/disk_pacer.h"
#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(flush_cost_test)

namespace {

// Pretends that each stored key fills a leaf.
struct StoredKeys : keyspace_testing::Fixture {
  static constexpr uint64_t kKeys = 20'000;

  StoredKeys() {
    options.batch_pages = UINT32_MAX;
    crash();
    set_keys("k", kKeys);
    flush();
    file.tables[index_of(Table::kKeys)] = {.entries = kKeys, .leaf_pages = kKeys};
  }
  FlushCost set_keys(const std::string& prefix, uint64_t count) {
    for (uint64_t i = 0; i < count; ++i) set(prefix + std::to_string(i), "v");
    return FlushCost::estimate(*keyspace, file);
  }

  LmdbEnvironment::Statistics file{.used_bytes = kKeys * 4096, .tables = {}};
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(a_merge_needs_a_tenth_of_the_leaves_or_more_on_a_fast_disk, StoredKeys) {
  BOOST_TEST(!set_keys("k", kKeys / 15).favours_merge(100));
  const FlushCost some = set_keys("k", kKeys / 7);
  BOOST_TEST(some.favours_merge(DiskPacer::kCloudSpeed));
  BOOST_TEST(!some.favours_merge(DiskPacer::kMaxSpeed));
  BOOST_TEST(set_keys("k", kKeys).favours_merge(DiskPacer::kMaxSpeed));
}

BOOST_FIXTURE_TEST_CASE(new_keys_that_lie_together_are_flushed_in_place, StoredKeys) {
  BOOST_TEST(set_keys("{tag}", kKeys).scattered_pages < 100);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
