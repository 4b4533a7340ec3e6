#include "tools/backup/catalog.h"

#include <boost/test/unit_test.hpp>
#include <set>

#include "base/simulated_time.h"
#include "lmdb-store/testing/store_testing.h"

namespace capstan::backup {
namespace {

// An empty location, and a clock that stands at 2030-01-01T00:00:00Z.
struct FrozenLocation {
  FrozenLocation() = default;
  FrozenLocation(const FrozenLocation&) = delete;
  ~FrozenLocation() { simulate_time(previous); }

  void adopt_at(const std::string& id) const { store->put(Adoption{id, 1}.object().name, ""); }
  std::set<std::string> hundred_backup_ids() const {
    std::set<std::string> ids;
    for (int i = 0; i < 100; ++i) ids.insert(Catalog(*store).next_id(std::chrono::seconds(1)));
    return ids;
  }

  const SimulatedTime time{.wall_ns = 1'893'456'000'000'000'000};
  const SimulatedTime* const previous = simulate_time(&time);
  lmdb_store::TemporaryDirectory directory;
  std::unique_ptr<ObjectStore> store = open_directory(directory.path, true);
};

BOOST_FIXTURE_TEST_SUITE(catalog_test, FrozenLocation)

BOOST_AUTO_TEST_CASE(backups_that_start_at_the_same_time_get_different_ids) {
  const std::set<std::string> ids = hundred_backup_ids();
  BOOST_TEST(ids.size() > 90U);
  BOOST_TEST(*ids.begin() >= "20300101T000000.000000Z");
  BOOST_TEST(*ids.rbegin() <= "20300101T000001.000000Z");
}

BOOST_AUTO_TEST_CASE(an_id_follows_a_recent_one) {
  adopt_at("20291231T235959.900000Z");
  BOOST_TEST(*hundred_backup_ids().begin() > "20291231T235959.900000Z");
  BOOST_TEST(Catalog(*store).next_id() == "20300101T000000.000000Z");
}

BOOST_AUTO_TEST_CASE(an_id_follows_one_from_a_clock_that_was_ahead) {
  adopt_at("20300101T010000.000000Z");
  const std::set<std::string> ids = hundred_backup_ids();
  BOOST_TEST(ids.size() > 90U);
  BOOST_TEST(*ids.begin() > "20300101T010000.000000Z");
}

BOOST_AUTO_TEST_CASE(the_parts_of_an_upload_fit_the_estimate_and_the_limits_of_s3) {
  for (const uint64_t gib : {0, 1, 200, 323, 5 << 10, 48 << 10}) {
    uint64_t total = 0, in_equal_parts = 0, largest = 0;
    for (size_t index = 0; index < 10'000; ++index) {
      const uint64_t part = s3_part_bytes(gib << 30, index);
      total += part;
      largest = std::max(largest, part);
      if (part == s3_part_bytes(gib << 30, 0)) in_equal_parts += part;
    }
    BOOST_TEST(largest <= uint64_t{5} << 30);
    BOOST_TEST((in_equal_parts >> 30) >= std::max<uint64_t>(gib, 290));
    BOOST_TEST((total >> 30) >= 689u);
  }
  BOOST_TEST((s3_part_bytes(uint64_t{5} << 40, 0) >> 20) < 900u);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace
}  // namespace capstan::backup
