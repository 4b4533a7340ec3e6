#include "lmdb-store/rows/lost_keys.h"

#include <bitset>
#include <boost/test/unit_test.hpp>

#include "base/random.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(lost_keys_test)

BOOST_AUTO_TEST_CASE(ranges_behave_like_a_set_of_keys) {
  Random random(1);
  LostKeys lost;
  std::bitset<64> model;
  for (int step = 0; step < 1000; ++step) {
    const uint64_t first = random.below(56), last = first + random.below(8);
    const bool adds = random.chance(0.5);
    adds ? lost.add({first, last}) : lost.remove({first, last});
    for (uint64_t key = first; key <= last; ++key) model[key] = adds;
    const LostKeys decoded = LostKeys::decode(lost.encode()).value();
    std::bitset<64> found;
    for (uint64_t key = 0; key < found.size(); ++key) found[key] = decoded.contains(key);
    BOOST_REQUIRE_EQUAL(found, model);
  }
}

BOOST_AUTO_TEST_CASE(ranges_outside_the_keyspace_are_refused) {
  LostKeys lost;
  lost.add(SortKeyRange::of_database(1));
  BOOST_TEST(lost.buckets().size() == kSlots);
  BOOST_TEST(!LostKeys::decode(lost.encode().substr(1)));
  lost.add({0, UINT64_MAX});
  BOOST_TEST(!LostKeys::decode(lost.encode()));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
