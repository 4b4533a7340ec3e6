#include "server/node/worker/sync_scheduler.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/journal_testing.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(sync_scheduler_test)

namespace {

struct ScheduledJournal {
  ScheduledJournal() {
    node.options.quick_sync_ns = INT64_MAX;
    BOOST_REQUIRE(node.start().ok());
    syncs = std::make_unique<SyncScheduler>(node.journal());
  }
  // One loop iteration, which writes an entry. Returns whether it was synced.
  bool write(lmdb_store::Position& needed, consensus::Time now) {
    BOOST_REQUIRE(node.put("entry").ok());
    needed = node.journal().write().value();
    syncs->serve(demand, now);
    return node.journal().synced() >= needed;
  }

  lmdb_store::TestNode node;
  std::unique_ptr<SyncScheduler> syncs;
  SyncDemand demand;
  lmdb_store::Position commit_index = 0;  // needs no sync
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(a_worker_that_only_leads_syncs_at_once, ScheduledJournal) {
  BOOST_TEST(write(demand.leading, 1));
  BOOST_TEST(!write(commit_index, 2));
  BOOST_TEST(syncs->deadline(demand) == INT64_MAX);
  BOOST_TEST(write(demand.following, 3));
  BOOST_TEST(write(demand.leading, 3 + SyncScheduler::kFollowerMemory));
}

BOOST_FIXTURE_TEST_CASE(one_sync_serves_both_roles, ScheduledJournal) {
  BOOST_TEST(write(demand.following, 1));
  BOOST_TEST(!write(demand.leading, 2));
  BOOST_TEST(write(demand.following, 3));
  BOOST_TEST(syncs->deadline(demand) == INT64_MAX);
}

BOOST_FIXTURE_TEST_CASE(the_delay_ends_at_its_deadline_or_when_a_commit_waits, ScheduledJournal) {
  constexpr consensus::Time kDeadline = 2 + SyncScheduler::kLeaderDelay;
  BOOST_TEST(write(demand.following, 1));
  BOOST_TEST((!write(demand.leading, 2) && !write(demand.leading, kDeadline - 1)));
  BOOST_TEST(syncs->deadline(demand) == kDeadline);
  BOOST_TEST(write(commit_index, kDeadline));
  BOOST_TEST(!write(demand.leading, kDeadline + 1));
  demand.committing = demand.leading;
  BOOST_TEST(write(commit_index, kDeadline + 2));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
