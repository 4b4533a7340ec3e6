#include "lmdb-store/keyspace/cache_budget.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(cache_budget_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(only_clean_rows_and_pages_are_evicted, Fixture) {
  set("key", "value");
  add_members("set", 1000);
  const uint64_t used = keyspace->memory().used_bytes();
  evict_all();
  BOOST_TEST(keyspace->memory().used_bytes() == used);
  flush();
  evict_all();
  BOOST_TEST((keyspace->rows().size() == 0 && keyspace->collections().memory_bytes() == 0));
  check();
}

BOOST_FIXTURE_TEST_CASE(eviction_stops_at_the_limit, Fixture) {
  for (int i = 0; i < 100; ++i) set("key" + std::to_string(i), std::string(1000, 'v'));
  flush();
  CacheBudget& memory = keyspace->memory();
  const uint64_t limit = memory.used_bytes() - keyspace->rows().row_bytes() / 2;
  memory.set_limits(limit, 1);
  for (int pass = 0; pass < 3; ++pass) memory.evict(1000);
  BOOST_TEST((memory.used_bytes() <= limit && keyspace->rows().size() == 50));
}

BOOST_FIXTURE_TEST_CASE(a_scale_lowers_both_limits_until_it_is_taken_back, Fixture) {
  for (int i = 0; i < 1000; ++i) set("key" + std::to_string(i), std::string(1000, 'v'));
  flush();
  CacheBudget& memory = keyspace->memory();
  const uint64_t limit = memory.used_bytes();
  memory.set_limits(limit, limit / 4);
  memory.set_scale(0.75);
  BOOST_TEST(memory.dirty_limit() == limit / 4);
  memory.set_scale(0.25);
  memory.evict_excess();
  BOOST_TEST((memory.used_bytes() <= limit / 4 && memory.used_bytes() > limit / 8));
  BOOST_TEST((memory.dirty_limit() == limit / 8 && memory.cache_limit() == limit));
  memory.set_scale(1);
  BOOST_TEST(memory.dirty_limit() == limit / 4);
}

BOOST_FIXTURE_TEST_CASE(eviction_waits_until_a_finished_flush_has_marked_its_rows, Fixture) {
  set("clean", "value");
  flush();
  set("flushed", "value");
  begin_flush();
  write_flush();
  evict_all();
  BOOST_TEST(keyspace->rows().size() == 2u);
}

BOOST_FIXTURE_TEST_CASE(pages_that_fill_the_cache_do_not_displace_all_rows, keyspace_testing::Fixture) {
  for (int i = 0; i < 100; ++i) set("key" + std::to_string(i), "value");
  add_members("set", 100'000);
  flush();
  CacheBudget& memory = keyspace->memory();
  memory.evict(1000);
  const uint64_t limit = memory.used_bytes() / 10 * 9;
  memory.set_limits(limit, options.dirty_bytes);
  for (int turn = 0; turn < 100 && memory.used_bytes() > limit; ++turn) memory.evict(1000);
  BOOST_TEST((memory.used_bytes() <= limit && keyspace->rows().size() > 50));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
