#include "lmdb-store/keyspace/row_cache.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(row_cache_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(a_complete_cache_answers_a_miss_without_a_read, Fixture) {
  const uint64_t reads = store.reads();
  BOOST_TEST((find("missing").presence == Presence::kAbsent));
  BOOST_TEST((store.reads() == reads && keyspace->rows().size() == 0));
}

BOOST_FIXTURE_TEST_CASE(a_large_store_is_read_only_on_request_and_absences_are_cached, Fixture) {
  set("key", "value");
  reopen_as_large_store();
  RowCache& rows = keyspace->rows();
  BOOST_TEST(rows.needs_fetch(0, "key", hash64("key")));
  BOOST_TEST((find("key").presence == Presence::kUnknown));
  std::vector<WantedRow> wanted{{false, 0, "key"}, {false, 0, "missing"}};
  rows.read_now(wanted);
  BOOST_TEST((wanted.empty() && find("key").presence == Presence::kPresent));
  BOOST_TEST((find("missing").presence == Presence::kAbsent));
}

BOOST_FIXTURE_TEST_CASE(a_write_leaves_the_row_of_a_running_flush_unchanged, Fixture) {
  set("key", "one");
  const TableRow* const first = find("key").row;
  set("key", "two");
  BOOST_TEST(find("key").row == first);
  begin_flush();
  set("key", "six");
  BOOST_TEST((find("key").row != first && first->payload().ends_with("two")));
  finish();
  BOOST_TEST(keyspace->rows().row_bytes() == find("key").row->allocated_bytes());
}

BOOST_FIXTURE_TEST_CASE(a_clear_hides_the_store_even_after_its_flush_has_failed, Fixture) {
  set("key", "value");
  reopen_as_large_store();
  effects.clear(0);
  commit();
  begin_flush();
  BOOST_TEST((find("key").presence == Presence::kAbsent));
  job->cancel();
  finish();
  BOOST_TEST((keyspace->rows().cleared(0) && find("key").presence == Presence::kAbsent));
  flush();
  BOOST_TEST((!keyspace->rows().ignores_store(0) && !text(0, "key")));
}

BOOST_FIXTURE_TEST_CASE(the_idle_time_counts_from_the_last_use, Fixture) {
  set("key", "value");
  RowCache& rows = keyspace->rows();
  TableRow& row = *find("key").row;
  rows.set_clock(30);
  BOOST_TEST(rows.idle_s(row) == 30u);
  rows.use(row);
  rows.set_clock(35);
  BOOST_TEST(rows.idle_s(row) == 5u);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
