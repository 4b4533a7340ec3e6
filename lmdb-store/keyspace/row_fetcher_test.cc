#include "lmdb-store/keyspace/row_fetcher.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(row_fetcher_test)

using keyspace_testing::Fixture;

struct Fetching : Fixture {
  Fetching() {
    set("key", "old");
    reopen_as_large_store();
    keyspace->fetcher().attach(pool, completions);
    keyspace->fetcher().fetch({{false, 0, "key"}}, [this] { ready = true; });
    pool.run_next();
  }

  Completions completions{[] {}};
  ReadPool pool{WithoutThreads{}};
  bool ready = false;
};

BOOST_FIXTURE_TEST_CASE(the_row_arrives_with_the_completion, Fetching) {
  BOOST_TEST((!ready && find("key").presence == Presence::kUnknown));
  const uint64_t reads = store.reads();
  completions.drain();
  BOOST_TEST((ready && find("key").presence == Presence::kPresent && store.reads() == reads));
}

BOOST_FIXTURE_TEST_CASE(a_fetched_row_does_not_replace_a_newer_one, Fetching) {
  set("key", "new");
  completions.drain();
  BOOST_TEST(*text(0, "key") == "new");
}

BOOST_FIXTURE_TEST_CASE(a_row_is_read_again_if_a_newer_one_was_flushed_and_evicted, Fetching) {
  set("key", "new");
  flush();
  evict_all();
  completions.drain();
  BOOST_TEST((find("key").presence == Presence::kPresent && *text(0, "key") == "new"));
}

BOOST_FIXTURE_TEST_CASE(many_requests_share_few_jobs_and_none_is_read_on_the_worker, Fetching) {
  const uint64_t views = store.reads();
  unsigned answered = 0;
  for (int i = 0; i < 3000; ++i)
    keyspace->fetcher().fetch({{false, 0, std::to_string(i)}}, [&answered] { ++answered; });
  unsigned jobs = 0;
  for (; pool.run_next(); ++jobs) completions.drain();
  BOOST_TEST((answered == 3000 && jobs < 12 && store.reads() == views + jobs));
}

BOOST_FIXTURE_TEST_CASE(a_job_brings_a_bounded_number_of_bytes, Fetching) {
  completions.drain();
  for (int i = 0; i < 400; ++i) set(std::to_string(i), std::string(10'000, 'v'));
  flush();
  evict_all();
  unsigned answered = 0;
  for (int i = 0; i < 400; ++i) {
    const std::string key = std::to_string(i);
    keyspace->fetcher().fetch({{false, 0, key}}, [&, key] { answered += find(key).presence == Presence::kPresent; });
  }
  for (unsigned before = 0; pool.run_next(); before = answered) {
    completions.drain();
    BOOST_TEST(answered - before < 60U);
  }
  BOOST_TEST(answered == 400U);
}

BOOST_FIXTURE_TEST_CASE(rows_that_are_too_large_together_stay_on_disk, Fetching) {
  completions.drain();
  WantedRows wanted;
  for (int i = 0; i < 1200; ++i)
    set(wanted.emplace_back(WantedRow{false, 0, std::to_string(i)}).key, std::string(60'000, 'v'));
  flush();
  evict_all();
  ready = false;
  keyspace->fetcher().fetch(wanted, [this] { ready = keyspace->fetcher().has_given_up(); });
  while (pool.run_next()) completions.drain();
  BOOST_TEST((ready && keyspace->rows().row_bytes() < RowFetcher::kLeastMaxBytes));
  BOOST_TEST(!keyspace->fetcher().has_given_up());
  keyspace->fetcher().fetch_now(wanted);
  BOOST_TEST(keyspace->rows().row_bytes() < 2 * RowFetcher::kLeastMaxBytes);
}

BOOST_FIXTURE_TEST_CASE(the_rows_of_a_large_request_arrive_together, Fetching) {
  WantedRows wanted;
  for (int i = 0; i < 3000; ++i) wanted.push_back({false, 0, std::to_string(i)});
  uint64_t rows = 0;
  keyspace->fetcher().fetch(wanted, [&] { rows = keyspace->rows().size(); });
  for (; pool.run_next(); evict_all()) completions.drain();
  BOOST_TEST((rows == 3000 && keyspace->rows().store_reads() == 3001));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
