#include "server/stats/hot_keys.h"

#include <boost/test/unit_test.hpp>

namespace capstan {
namespace {

void read_key(HotKeys& keys, const std::string& name) {
  if (keys.is_sample()) keys.add(0, name, false, keys.take_sample());
}

}  // namespace

BOOST_AUTO_TEST_SUITE(hot_keys_test)

BOOST_AUTO_TEST_CASE(a_use_counts_for_a_minute) {
  HotKeys keys(1);
  keys.set_sampling(100);
  for (int64_t second = 1000; second < 1060; ++second) {
    keys.tick(second * 1000);
    read_key(keys, "k");
  }
  BOOST_TEST(keys.top(1).at(0).reads == 60U);
  keys.tick(1'060'000);
  BOOST_TEST(keys.top(1).at(0).reads == 50U);
  keys.tick(9'000'000);
  BOOST_TEST(keys.top(1).empty());
}

BOOST_AUTO_TEST_CASE(a_periodic_key_is_estimated_in_bounded_memory) {
  for (uint64_t seed = 0; seed < 3; ++seed) {
    HotKeys keys(seed);
    keys.set_sampling(20);
    for (int i = 0; i < 200'000; ++i) read_key(keys, i % 20 == 7 ? "hot" : std::to_string(i));
    const std::vector<HotKey> all = keys.top(SIZE_MAX);
    BOOST_TEST(all.size() <= HotKeys::kKeysPerWindow);
    BOOST_TEST(all.at(0).name == "hot");
    BOOST_TEST((all.at(0).reads > 8500 && all.at(0).reads < 11'500));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
