#include "tools/backup/flush_tracker.h"

#include <boost/test/unit_test.hpp>

#include "formats/feed/part_marks.h"

namespace capstan::backup {
namespace {

using Times = std::vector<int64_t>;
constexpr int64_t kOpen = FlushSpan::kUnfinished;

std::string setting(std::string_view key, Database database = 0) {
  std::string bytes;
  Change{Change::Type::kReplace, database, key, kNeverExpires, "value"}.encode(bytes);
  return bytes;
}

std::string encoded(const Change& change) {
  std::string bytes;
  change.encode(bytes);
  return bytes;
}

std::string clearing(Database first, Database end) {
  std::string bytes;
  for (Database database = first; database < end; ++database) Change{Change::Type::kClear, database}.encode(bytes);
  return bytes;
}

std::string flush_all() { return clearing(0, kUserDatabases); }

std::string start_of_restore() {
  return flush_all() + clearing(kScriptDatabase, kFunctionDatabase + 1) + clearing(kBulkDatabase, kBulkDatabase + 1);
}

// Three shards whose backup is empty.
struct TrackedArchive {
  TrackedArchive() {
    for (ShardId shard = 0; shard < 3; ++shard) tracker.add_backup_frame({.shard = shard, .time_ms = 1});
  }

  Frame add(ShardId shard, int64_t time_ms, const std::string& changes, bool caught_up = false) {
    Frame frame{.shard = shard, .time_ms = time_ms, .caught_up = caught_up};
    const Dot dot{LogId{shard + 1U}, ++records};
    Transaction{dot, time_ms, changes}.encode(frame.transactions);
    frame.next.clock = {dot};
    tracker.add_archive_frame(frame);
    return frame;
  }
  void fill(int64_t time_ms) {
    for (ShardId shard = 0; shard < 3; ++shard) add(shard, time_ms, setting("key"));
  }
  // The first and the last time of each span.
  Times times() const {
    Times found;
    for (const FlushSpan& span : tracker.spans()) found.insert(found.end(), {span.first_ms, span.last_ms});
    return found;
  }

  FlushTracker tracker;
  uint64_t records = 0;
};

BOOST_FIXTURE_TEST_SUITE(flush_tracker_test, TrackedArchive)

BOOST_AUTO_TEST_CASE(a_flush_is_unfinished_until_it_has_cleared_every_shard_with_keys) {
  fill(10);
  add(1, 105, flush_all());
  const Frame repeated = add(2, 100, flush_all());
  BOOST_TEST(times() == (Times{100, kOpen}));
  add(0, 5000, flush_all());
  tracker.add_archive_frame(repeated);
  BOOST_TEST(times() == (Times{100, 5000}));
}

BOOST_AUTO_TEST_CASE(a_shard_whose_keys_were_deleted_is_not_waited_for) {
  add(0, 10, setting("key"));
  add(1, 10, setting("key") + setting("other", 3));
  add(1, 11, encoded({Change::Type::kReplace, 0, "key"}));
  add(0, 100, clearing(0, 1));
  BOOST_TEST(times() == (Times{100, 100}));
}

BOOST_AUTO_TEST_CASE(keys_beyond_the_sample_still_join_a_flush) {
  add(0, 10, setting("key"));
  for (int i = 0; i < 100; ++i) add(1, 10, setting(std::to_string(i)));
  for (int i = 0; i < 99; ++i) add(1, 11, encoded({Change::Type::kReplace, 0, std::to_string(i)}));
  add(0, 100, flush_all());
  add(1, 110, flush_all());
  BOOST_TEST(times() == (Times{100, 110}));
}

BOOST_AUTO_TEST_CASE(commands_that_each_find_keys_in_one_shard_are_separate) {
  for (ShardId shard = 0; shard < 3; ++shard) {
    add(shard, 100 + 10 * shard, setting("key"));
    add(shard, 105 + 10 * shard, flush_all());
  }
  BOOST_TEST(times() == (Times{105, 105, 115, 115, 125, 125}));
}

BOOST_AUTO_TEST_CASE(a_flush_after_a_merge_does_not_extend_one_that_its_shard_had_missed) {
  add(0, 10, setting("key"));
  add(0, 100, flush_all());
  add(2, 150, setting("key"));
  add(2, 200, flush_all());
  std::string acquisition;
  TransferMark{.step = TransferMark::Step::kAcquisition, .source = 1, .target = 2, .slots = {100, 200}, .merges = true}
      .encode(acquisition);
  add(2, 250, acquisition);
  add(2, 300, flush_all());
  BOOST_TEST(times() == (Times{100, 100, 200, 200, 300, 300}));
}

BOOST_AUTO_TEST_CASE(flushes_of_different_databases_are_separate) {
  add(0, 10, setting("key", 1));
  add(1, 10, setting("key", 2));
  add(2, 10, setting("key", 3));
  add(0, 100, clearing(1, 2));
  add(1, 110, clearing(2, 3));
  add(2, 120, clearing(3, kUserDatabases));
  BOOST_TEST(times() == (Times{100, 100, 110, 110, 120, 120}));
}

BOOST_AUTO_TEST_CASE(a_repeated_flush_has_the_time_of_the_first_attempt) {
  fill(10);
  add(0, 100, flush_all());
  add(1, 101, flush_all());
  add(0, 150, setting("key"));
  add(0, 200, flush_all());
  add(2, 201, flush_all());
  BOOST_TEST(times() == (Times{100, 201}));
}

BOOST_AUTO_TEST_CASE(a_flush_of_one_node_ends_after_a_while) {
  fill(10);
  add(0, 100, flush_all());
  fill(101 + FlushTracker::kLongestFlushMs);
  BOOST_TEST(times() == (Times{100, 100}));
}

BOOST_AUTO_TEST_CASE(a_later_time_before_a_clearing_delays_it) {
  add(0, 10, setting("key"));
  add(1, 130, setting("key"));
  add(1, 101, flush_all());
  add(0, 100, flush_all());
  BOOST_TEST(times().back() == 130);
}

BOOST_AUTO_TEST_CASE(a_later_time_does_not_delay_the_commit_of_a_transaction) {
  std::string commit;
  PartMark{PartMark::Step::kCommit, "id", 0}.encode(commit);
  add(0, 10, setting("key"));
  add(1, 130, setting("key"));
  add(1, 100, commit + flush_all());
  add(0, 100, flush_all());
  BOOST_TEST(times().back() == 100);
}

BOOST_AUTO_TEST_CASE(an_archive_may_begin_between_the_parts_of_a_load_that_the_backup_has) {
  const std::string load = encoded(kStartOfLoad) + encoded(kEndOfLoad);
  tracker.add_backup_frame({.shard = 0, .next = {{{LogId{1}, 1}}}, .time_ms = 60});
  add(0, 50, load);
  for (ShardId shard = 0; shard < 3; ++shard) add(shard, 100 + shard, load);
  BOOST_TEST(times() == (Times{50, 50, 100, 102}));
}

BOOST_AUTO_TEST_CASE(a_backup_may_read_a_shard_first_while_a_flush_is_on_its_way) {
  FlushTracker backup;
  backup.add_backup_frame({.shard = 0, .time_ms = 10, .snapshot = setting("key")});
  backup.add_backup_frame({.shard = 1, .time_ms = 30, .snapshot = setting("key")});
  backup.add_backup_frame(add(0, 20, flush_all()));
  BOOST_TEST((backup.unfinished() && backup.may_have_keys()));
  backup.add_backup_frame(add(1, 40, flush_all()));
  BOOST_TEST((!backup.unfinished() && !backup.may_have_keys()));
}

BOOST_AUTO_TEST_CASE(a_restore_lasts_until_its_marker_or_a_complete_frame) {
  for (ShardId shard = 0; shard < 3; ++shard) add(shard, 100 + shard, start_of_restore());
  fill(200);
  add(0, 300, flush_all());
  add(0, 100'000, start_of_restore());  // it is run again
  add(0, 200'000, encoded(kEndOfLoad));
  add(1, 200'001, encoded(kEndOfLoad));
  BOOST_TEST(times() == (Times{100, kOpen}));
  add(2, 200'002, "", true);
  fill(200'010);
  BOOST_TEST(times() == (Times{100, 200'001}));
  BOOST_TEST(tracker.spans()[0].is_restore);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace
}  // namespace capstan::backup
