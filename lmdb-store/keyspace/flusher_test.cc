#include "lmdb-store/keyspace/flusher.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(flusher_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(a_round_takes_the_rows_in_several_jobs, Fixture) {
  for (int i = 0; i < 10; ++i) set("key" + std::to_string(i), "value");
  Flusher& flusher = keyspace->flusher();
  flush(1);
  BOOST_TEST((flusher.progress() > 0 && flusher.progress() < 1 && keyspace->meta().flushed().empty()));
  while (flusher.progress() > 0) flush(1);
  BOOST_TEST((!flusher.needs_flush() && keyspace->meta().flushed() == state.applied()));
}

BOOST_FIXTURE_TEST_CASE(the_pages_of_collections_count_towards_the_size_of_a_job, Fixture) {
  for (int i = 0; i < 10; ++i) add_members("key" + std::to_string(i), 1000);
  const uint64_t dirty = keyspace->memory().dirty_bytes();
  flush(dirty / 4);
  const uint64_t left = keyspace->memory().dirty_bytes();
  BOOST_TEST((left > dirty / 2 && left < dirty));
}

BOOST_FIXTURE_TEST_CASE(a_failed_job_returns_its_rows_and_ends_the_round, Fixture) {
  for (int i = 0; i < 10; ++i) set("key" + std::to_string(i), "value");
  const uint64_t dirty = keyspace->memory().dirty_bytes();
  Flusher& flusher = keyspace->flusher();
  begin_flush(1);
  BOOST_TEST(flusher.flushing_bytes() + keyspace->memory().dirty_bytes() == dirty);
  BOOST_TEST(flusher.running_job() == job.get());
  job->cancel();
  BOOST_TEST((flusher.running_job() == nullptr && !flusher.flushing()));
  BOOST_TEST((keyspace->memory().dirty_bytes() == dirty && flusher.progress() == 0));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
