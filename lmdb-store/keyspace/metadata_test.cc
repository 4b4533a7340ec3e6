#include "lmdb-store/keyspace/metadata.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/backend/memory_store.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(metadata_test)

constexpr LogId kRaftLog{LogId::kAgreedBit | 1};

Clock clock_at(uint64_t number) {
  Clock clock;
  clock.set(kRaftLog, number);
  return clock;
}

struct OpenMetadata {
  explicit OpenMetadata(const StoredState& stored = {}) : meta(stored, logs, lost) {}
  // Runs a job of a round that began with `round`.
  void flush(const StoredState& round, bool last = true, bool fails = false) {
    FlushJob job(store, row_keys, 1);
    job.state = meta.job_state(round);
    job.last = last;
    if (fails) job.cancel();
    if (!fails) BOOST_REQUIRE(job.run().ok());
    meta.note_flushed(job);
  }

  MemoryStore store;
  RowKeys row_keys{RowSecret{}};
  LogDictionary logs;
  LostKeys lost;
  Metadata meta;
};

BOOST_FIXTURE_TEST_CASE(only_the_last_job_of_a_round_stores_the_clock_of_its_start, OpenMetadata) {
  meta.note_applied({kRaftLog, 1}, Hlc::at_ms(5));
  const StoredState round = meta.round_state(100);
  meta.note_applied({kRaftLog, 2}, Hlc::at_ms(6));
  flush(round, false);
  flush(round, true, true);
  BOOST_TEST((meta.flushed().empty() && meta.flushed_position() == 0));
  BOOST_TEST((meta.stored().newest == clock_at(2)));
  flush(round);
  BOOST_TEST((meta.flushed() == clock_at(1) && meta.flushed_position() == 100));
  BOOST_TEST(meta.needs_flush());
}

BOOST_FIXTURE_TEST_CASE(each_stored_value_needs_a_flush_when_it_changes, OpenMetadata) {
  const auto needs_one_flush = [this] {
    const bool needed = meta.needs_flush();
    flush(meta.round_state(0));
    return needed && !meta.needs_flush();
  };
  BOOST_TEST(!meta.needs_flush());
  meta.set_group_state("group");
  BOOST_TEST(needs_one_flush());
  meta.set_agreed_log({kRaftLog, "boot", true});
  BOOST_TEST(needs_one_flush());
  lost.add({1, 2});
  BOOST_TEST(needs_one_flush());
  meta.begin_rebuild({});
  meta.end_rebuild({});
  BOOST_TEST(needs_one_flush());
}

BOOST_AUTO_TEST_CASE(accepted_newer_rows_are_a_gap_until_they_are_flushed) {
  OpenMetadata opened({.applied = clock_at(3), .newest = clock_at(5), .newest_stamp = Hlc::at_ms(9)});
  Metadata& meta = opened.meta;
  BOOST_TEST((meta.has_newer_rows() && meta.log_ahead() == kRaftLog && !meta.has_unflushed_gap()));
  meta.accept_newer_rows();
  BOOST_TEST((!meta.has_newer_rows() && meta.has_unflushed_gap() && meta.last_stamp() == Hlc::at_ms(9)));
  opened.flush(meta.round_state(0));
  BOOST_TEST(!meta.has_unflushed_gap());
}

BOOST_FIXTURE_TEST_CASE(a_restarted_rebuild_stores_the_clock_from_before_the_first, OpenMetadata) {
  meta.note_applied({kRaftLog, 1}, {});
  meta.begin_rebuild(clock_at(7));
  meta.begin_rebuild(clock_at(8));
  BOOST_TEST((meta.applied() == clock_at(8) && meta.clock_to_store() == clock_at(1)));
  meta.end_rebuild(Hlc::at_ms(4));
  BOOST_TEST((meta.clock_to_store() == clock_at(8) && meta.last_stamp() == Hlc::at_ms(4)));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
