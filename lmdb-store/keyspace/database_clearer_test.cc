#include "lmdb-store/keyspace/database_clearer.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(database_clearer_test)

using keyspace_testing::Fixture;
using keyspace_testing::kAgreed;
using keyspace_testing::kWriter;

BOOST_FIXTURE_TEST_CASE(a_concurrent_write_survives_a_clear, Fixture) {
  set("seen", "value");
  const Clock context = state.applied();
  put(0, "concurrent", "value");
  commit(kWriter, {});
  effects.clear(0);
  commit(kAgreed, context);
  BOOST_TEST((scan_all(0, 10) == std::set<std::string>{"concurrent"}));
  check();
}

BOOST_FIXTURE_TEST_CASE(a_small_database_is_cleared_key_by_key_and_a_large_one_at_once, Fixture) {
  for (int i = 0; i < 200; ++i) put(0, "key" + std::to_string(i), "value");
  put(1, "key", "value");
  commit();
  for (const Database database : {Database{1}, Database{0}}) {
    effects.clear(database);
    commit();
    BOOST_TEST(keyspace->rows().cleared(database) == (database == 0));
    check();
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
