#include "server/execution/shard_activity.h"

#include <boost/test/unit_test.hpp>

namespace capstan {

BOOST_AUTO_TEST_SUITE(shard_activity_test)

namespace {

struct SleepingShard {
  static constexpr consensus::Time kInterval = 1000;

  SleepingShard() {
    activity.add(1);
    BOOST_REQUIRE(visits(0) == 2);
  }
  // Returns how many loop iterations visit the shard until it sleeps.
  int visits(consensus::Time now) {
    activity.wake_due(now, kInterval);
    BOOST_REQUIRE(!activity.is_awake(0));  // it is not open
    int count = 0;
    for (; activity.is_awake(1); ++count) activity.end_visit(1, journal_end, [this] { return deadline; });
    return count;
  }

  ShardActivity activity;
  lmdb_store::Position journal_end = 20;
  consensus::Time deadline = 500;
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(use_wakes_a_shard_for_a_whole_further_iteration, SleepingShard) {
  activity.note_used(1);
  BOOST_TEST(visits(1) == 2);
  activity.note_all_used();
  BOOST_TEST(visits(2) == 2);
  activity.remove(1);
  BOOST_TEST((visits(kInterval) == 0 && activity.next_deadline() == INT64_MAX));
}

BOOST_FIXTURE_TEST_CASE(it_wakes_at_its_deadline_and_at_the_interval, SleepingShard) {
  deadline = INT64_MAX;
  BOOST_TEST((activity.next_deadline() == 500 && visits(499) == 0 && visits(500) == 1));
  BOOST_TEST((visits(kInterval - 1) == 0 && visits(kInterval) == 1 && visits(kInterval + 1) == 0));
}

BOOST_FIXTURE_TEST_CASE(only_syncs_of_its_own_entries_wake_it, SleepingShard) {
  journal_end = 100;  // other shards have written
  for (const auto& [synced, expected] : {std::pair(10u, 1), {10, 0}, {30, 1}, {100, 0}}) {
    activity.note_synced(synced);
    BOOST_TEST(visits(1) == expected);
  }
}

BOOST_FIXTURE_TEST_CASE(a_use_before_the_visit_needs_no_further_iteration, SleepingShard) {
  activity.note_used(1);
  activity.begin_visit(1);
  BOOST_TEST(visits(1) == 1);
}

BOOST_FIXTURE_TEST_CASE(the_sync_of_an_entry_from_a_timer_wakes_it, SleepingShard) {
  activity.note_synced(journal_end);
  journal_end = 100;
  activity.await_sync(1);
  BOOST_TEST(visits(1) == 1);
  activity.note_synced(journal_end);
  BOOST_TEST(visits(2) == 1);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
