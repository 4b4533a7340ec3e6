#include "lmdb-store/keyspace/expiry_index.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(expiry_index_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(a_flushed_key_is_offered_once_until_a_rewind, Fixture) {
  set("key", "value");
  expire(0, "key", 5000);
  commit();
  flush();
  ExpiryIndex& expiry = keyspace->expiry();
  std::vector<std::pair<Database, std::string>> due;
  expiry.expired_keys(6000, 10, due, [](Database, std::string_view) { return true; });
  expiry.expired_keys(6000, 10, due);
  BOOST_TEST(due.empty());
  expiry.rewind();
  expiry.expired_keys(6000, 10, due);
  BOOST_TEST(due.size() == 1u);
}

BOOST_FIXTURE_TEST_CASE(the_next_expiry_follows_the_ttl_and_only_changes_count_as_writes, Fixture) {
  ExpiryIndex& expiry = keyspace->expiry();
  BOOST_TEST(expiry.next_expiry_ms(2000) == INT64_MAX);
  set("key", "value");
  for (const int64_t at_ms : {5000, 7000, 7000}) {
    expire(0, "key", at_ms);
    commit();
    BOOST_TEST(expiry.next_expiry_ms(2000) == at_ms);
  }
  BOOST_TEST(expiry.ttl_writes() == 2u);
  flush();
  BOOST_TEST(expiry.next_expiry_ms(2000) == 7000);
}

BOOST_FIXTURE_TEST_CASE(a_search_by_time_finds_only_current_ttls, Fixture) {
  const ExpiryIndex& expiry = keyspace->expiry();
  set("key", "value");
  for (const int64_t at_ms : {5000, 7000}) {
    expire(0, "key", at_ms);
    commit();
    for (const bool flushed : {false, true}) {
      if (flushed) flush();
      BOOST_TEST(expiry.any_between(at_ms, at_ms + 1));
      BOOST_TEST(!expiry.any_between(1, at_ms));
      BOOST_TEST(!expiry.any_between(at_ms + 1, 9000));
    }
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
