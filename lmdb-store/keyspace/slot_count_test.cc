#include "lmdb-store/keyspace/slot_count.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(slot_count_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(the_count_includes_unflushed_writes_and_clears, Fixture) {
  for (const char* key : {"kept", "changed", "deleted"}) set(key, "value");
  put(1, "cleared", "value");
  commit();
  flush();
  effects.clear(1);
  effects.remove(0, "deleted");
  expire(0, "changed", 5000);
  commit();
  const SlotStatistics slots = count_slots(keyspace->rows(), keyspace->logs());
  BOOST_TEST((slots.keys(0) == 2 && slots.expiring(0) == 1 && slots.keys(1) == 0));
  BOOST_TEST(slots.at(0, slot_of("changed")).digest == keyspace->reader().key_digest(0, "changed"));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
