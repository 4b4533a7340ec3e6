#include "lmdb-store/keyspace/flush_cost.h"

#include "base/random_testing.h"
#include "lmdb-store/backend/lmdb_rewrite.h"
#include "lmdb-store/io/disk_pacer.h"
#include "lmdb-store/testing/keyspace_testing.h"
#include "lmdb-store/testing/store_testing.h"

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

  StoreStatistics file{.used_bytes = kKeys * 4096, .tables = {}};
};

// Random keys of one shape in a real file.
struct GrowingFile {
  static constexpr uint64_t kBatchPages = 32;

  explicit GrowingFile(uint64_t seed) : random(seed) {}

  std::string_view random_text(uint64_t bytes) {
    std::string text(bytes, '\0');
    for (char& byte : text) byte = static_cast<char>(random.below(256));
    return effects.keep(text);
  }
  void add_keys(uint64_t count) {
    for (; count > 0; --count) {
      const std::string_view key = random_text(key_bytes);
      effects.element(0, key, {.value = random_text(value_bytes)});
      std::string time;
      append_time(random.between(1 << 20, 1 << 30), time);
      if (expires) effects.element(0, key, {.kind = ElementKind::kTtl, .value = effects.keep(time)});
      Record& record = effects.record();
      record.context = keyspace->meta().applied();
      record.dot = {keyspace_testing::kAgreed, record.context[keyspace_testing::kAgreed] + 1};
      record.hlc = Hlc{record.dot.number};
      keyspace->applier().apply(record, Replay::kNo);
      effects.reset();
    }
  }
  void flush() {
    BOOST_REQUIRE(keyspace->flusher().begin(0, Flusher::kWhole)->run().ok());
    while (keyspace->flusher().finish()) {
    }
  }

  Random random;
  const uint64_t key_bytes = uint64_t{8} << random.below(7);
  const uint64_t value_bytes = 1 + random.below(uint64_t{8} << random.below(12));
  const bool expires = random.chance(0.5);
  TemporaryDirectory directory;
  const std::unique_ptr<LmdbEnvironment> file = open_environment(directory.path, {.syncs = false});
  const std::unique_ptr<Keyspace> keyspace = std::move(Keyspace::open(*file, {.batch_pages = kBatchPages}).value());
  Effects effects;
};

}  // namespace

BOOST_AUTO_TEST_CASE(a_flush_into_a_packed_file_stays_within_its_bound) {
  double tightest = 0;
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 4, .usual = 24, .deep = 300}); ++seed) {
    GrowingFile growing(seed);
    const uint64_t stored = (4 << 20) / (growing.key_bytes + growing.value_bytes + 200);
    growing.add_keys(stored);
    growing.flush();
    BOOST_REQUIRE(growing.file->compact({}).ok());
    const StoreStatistics before = growing.file->statistics().value();
    growing.add_keys(1 + (stored >> growing.random.below(8)));
    const uint64_t bound = FlushCost::max_growth(FlushCost::unflushed_rows(*growing.keyspace), before.used_bytes);
    growing.flush();
    const StoreStatistics after = growing.file->statistics().value();
    const uint64_t growth = after.used_bytes - before.used_bytes;
    // A few transactions keep their copies, which include pages of slots and branches.
    const uint64_t copies = 16 * GrowingFile::kBatchPages * before.page_bytes;
    BOOST_TEST((growth <= bound && after.file_bytes <= before.file_bytes + bound + copies),
               "seed " << seed << ": " << growth << " bytes of pages, " << after.file_bytes - before.file_bytes
                       << " of the file, and a bound of " << bound);
    tightest = std::max(tightest, static_cast<double>(growth) / static_cast<double>(bound));
  }
  BOOST_TEST((kSanitized || tightest > 0.5));
}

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
