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

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
