#include "server/commands/data/bitmaps/count_cache.h"

#include <boost/test/unit_test.hpp>
#include <vector>

#include "base/random.h"
#include "base/random_testing.h"
#include "quorum/model/hyperloglog.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(count_cache_test)

BOOST_AUTO_TEST_CASE(counts_are_current_and_memory_is_bounded) {
  with_new_seeds(5, [](uint64_t seed) {
    Random random(seed);
    const size_t max_bytes = random.below(40'000);
    CountCache cache(max_bytes);
    std::vector<hyperloglog::Registers> keys(5);
    for (int round = 0; round < 100; ++round) {
      const size_t key = random.below(keys.size());
      if (random.chance(0.5)) keys[key][random.below(hyperloglog::kRegisters)] = 1;
      const std::string value = hyperloglog::encode(keys[key], key % 2 == 0);
      // Two keys share a hash.
      BOOST_TEST_REQUIRE(cache.count(key % 4, value).value() == hyperloglog::count(keys[key]), "seed " << seed);
      BOOST_TEST_REQUIRE(cache.bytes() <= max_bytes, "seed " << seed);
    }
  });
}

BOOST_AUTO_TEST_CASE(a_malformed_value_has_no_count) {
  CountCache cache(1000);
  const std::string value = hyperloglog::encode({}, true);
  BOOST_TEST(cache.count(1, value).value() == 0u);
  for (int i = 0; i < 2; ++i) BOOST_TEST(!cache.count(1, value + '\0').has_value());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
