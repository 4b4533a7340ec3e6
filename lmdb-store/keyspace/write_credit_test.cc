#include "lmdb-store/keyspace/write_credit.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(write_credit_test)

namespace {

struct Credited : keyspace_testing::Fixture {
  Credited() { keyspace->memory().set_limits(1 << 30, 500'000); }
  WriteCredit& credit() { return keyspace->credit(); }
  // Writes until the flow has to wait. Returns the kilobytes that are dirty then.
  uint64_t fill(Flow flow) {
    while (credit().allows(flow)) {
      set(std::to_string(keys++), std::string(500, 'v'));
      credit().note_applied(flow, 0);
    }
    return keyspace->unflushed_bytes() / 1000;
  }

  int keys = 0;
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(clients_leave_a_reserve_to_replication, Credited) {
  BOOST_TEST(fill(Flow::kBackground) == 750U);
  BOOST_TEST(fill(Flow::kClients) == 1000U);
  BOOST_TEST(fill(Flow::kReplication) >= 1124U);
  BOOST_TEST(fill(Flow::kClients) == 1125U);
  credit().update(0, 0);
  flush();
  BOOST_TEST((credit().update(0, 0) && credit().allows(Flow::kClients)));
}

BOOST_FIXTURE_TEST_CASE(replication_leaves_a_reserve_to_clients, Credited) {
  BOOST_TEST(fill(Flow::kReplication) == 1000U);
  BOOST_TEST(fill(Flow::kClients) / 10 == 103U);
}

BOOST_FIXTURE_TEST_CASE(a_merge_lets_a_burst_pass_and_spreads_the_rest_also_after_a_large_write, Credited) {
  credit().begin_round({.merge_bytes = 100'000});
  BOOST_TEST(fill(Flow::kClients) == 75U);
  credit().update(0.25, 0);
  BOOST_TEST(fill(Flow::kClients) == 80U);
  set("large", std::string(10'000, 'v'));
  credit().update(0.4, 999);
  BOOST_TEST(!credit().allows(Flow::kClients));
  credit().update(0.4, 1000);
  BOOST_TEST(credit().allows(Flow::kClients));
  set("larger", std::string(40'000, 'v'));
  credit().update(0.4, 4000);
  BOOST_TEST(credit().is_round_exhausted());
}

BOOST_FIXTURE_TEST_CASE(a_merge_paces_writes_from_its_start_if_they_have_just_waited, Credited) {
  fill(Flow::kClients);
  credit().update(0, 0);
  flush();
  credit().begin_round({.merge_bytes = 100'000});
  BOOST_TEST(fill(Flow::kClients) == 25U);
}

BOOST_FIXTURE_TEST_CASE(an_erasure_leaves_most_of_a_merges_credit_to_clients, Credited) {
  BOOST_TEST(fill(Flow::kErasure) == 750U);
  flush();
  credit().begin_round({.merge_bytes = 200'000});
  const uint64_t erased = fill(Flow::kErasure);
  BOOST_TEST((erased >= 37U && erased <= 38U));
  BOOST_TEST(fill(Flow::kClients) == 150U);
}

BOOST_FIXTURE_TEST_CASE(a_merge_limits_rows_and_bytes_separately, Credited) {
  credit().begin_round({.merge_bytes = 400'000, .merge_rows = 100});
  fill(Flow::kClients);
  BOOST_TEST((keys >= 75 && keys <= 76));
  flush();
  credit().begin_round({.merge_bytes = 400'000, .merge_rows = 100});
  for (int i = 0; i < 20; ++i) set("large" + std::to_string(i), std::string(10'000, 'v'));
  BOOST_TEST(credit().allows(Flow::kClients));
}

BOOST_FIXTURE_TEST_CASE(a_long_job_grants_half_of_the_room_as_it_advances, Credited) {
  credit().set_job_progress(0);
  BOOST_TEST(fill(Flow::kClients) == 500U);
  credit().set_job_progress(0.5);
  BOOST_TEST(fill(Flow::kClients) == 750U);
  credit().set_job_progress(1);
  BOOST_TEST(fill(Flow::kClients) == 1000U);
}

BOOST_FIXTURE_TEST_CASE(entries_that_add_no_dirty_rows_are_spread_over_the_round, Credited) {
  credit().begin_round({.entry_bytes = 1000});
  int bytes = 0;
  for (const auto& [progress, granted] : {std::pair(0.0, 750), std::pair(0.48, 850)}) {
    credit().update(progress, 0);
    for (; credit().allows(Flow::kReplication); bytes += 10) credit().note_applied(Flow::kReplication, 10);
    BOOST_TEST((bytes == granted && credit().is_low() && credit().allows(Flow::kClients)));
  }
  credit().end_round();
  BOOST_TEST(credit().allows(Flow::kReplication));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
