#include "lmdb-store/keyspace/collection_cache.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(collection_cache_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(a_flush_cleans_the_pages_and_a_failed_one_makes_them_dirty_again, Fixture) {
  add_members("set", 1000);
  const CollectionCache& collections = keyspace->collections();
  BOOST_TEST(collections.dirty_bytes() > 0u);
  begin_flush();
  BOOST_TEST((collections.dirty_bytes() == 0 && job->collections.size() == 1));
  job->cancel();
  finish();
  BOOST_TEST(collections.dirty_bytes() > 0u);
  flush();
  BOOST_TEST((collections.dirty_bytes() == 0 && collections.memory_bytes() > 0));
}

BOOST_FIXTURE_TEST_CASE(a_visit_does_not_add_the_collection_to_the_cache, Fixture) {
  add_members("set", 1000);
  flush();
  crash();
  CollectionForm form;
  BOOST_REQUIRE(parse_collection_form(find("set").row->payload(), form));
  size_t members = 0;
  keyspace->collections().visit(form, [&members](const ElementView&) { ++members; });
  BOOST_TEST((members == 1000 && keyspace->collections().cached(form.generation) == nullptr));
}

BOOST_FIXTURE_TEST_CASE(a_size_outlives_an_eviction_only_if_sizes_are_kept, Fixture) {
  add_members("set", 1000);
  flush();
  for (const bool keep : {true, false}) {
    keyspace->collections().keep_sizes(keep);
    evict_all();
    BOOST_TEST(keyspace->collections().memory_bytes() == 0u);
    uint64_t budget = 0;
    BOOST_TEST(keyspace->reader().size_of(*find("set").row, budget).complete == keep);
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
