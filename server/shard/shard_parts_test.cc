// ActiveExpiry, FlushScheduler, ShardRecovery, HintStore and LossMarker, on a simulated disk.
#include <boost/test/unit_test.hpp>

#include "server/shard/quorums/hint_store.h"
#include "server/shard/quorums/loss_marker.h"
#include "server/testing/single_node_parts.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(shard_parts_test)

namespace {

constexpr int64_t kNow = TestCall::kNow;

struct Started {
  SimulatedDisk disk{1};
  SingleNodeParts shard{disk};
};

struct Hints {
  static constexpr LogId kLog{5};
  std::unique_ptr<HintStore> open() { return std::move(HintStore::open(disk, "data/hints").value()); }
  SimulatedDisk disk{1};
  std::unique_ptr<HintStore> hints = open();
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(expiry_removes_due_keys_in_slices_while_enabled, Started) {
  for (size_t key = 0; key <= ActiveExpiry::kSliceKeys; ++key) shard.run({"psetex", std::to_string(key), "10", "v"});
  shard.run({"psetex", "later", "5000", "v"});
  shard.expiry.set_enabled(false);
  BOOST_TEST(!shard.expiry.turn(kNow + 20));
  shard.expiry.set_enabled(true);
  BOOST_TEST(shard.expiry.turn(kNow + 20));
  BOOST_TEST(shard.state.stats.figures["expired_keys"] == ActiveExpiry::kSliceKeys);
  BOOST_TEST(!shard.expiry.turn(kNow + 20));
  BOOST_TEST(shard.state.keyspace->slots().keys(0) == 1u);
}

BOOST_FIXTURE_TEST_CASE(a_flush_waits_for_the_journal_to_be_durable, Started) {
  shard.run({"set", "a", "1"});
  bool done = false;
  shard.flushes.checkpoint([&done](const Result<>& result) { done = result.ok(); });
  shard.run_flushes(kNow);
  BOOST_TEST(!done);
  shard.write_journal();
  shard.run_flushes(kNow);
  BOOST_TEST(done);
  BOOST_TEST(shard.state.journal->synced() >= shard.state.keyspace->meta().flushed_position());
}

BOOST_FIXTURE_TEST_CASE(a_flush_starts_at_the_journal_limit_and_when_idle, Started) {
  for (const size_t bytes : {100'000, 1}) {
    shard.run({"set", "a", std::string(bytes, 'v')});
    shard.write_journal();
    shard.run_flushes(kNow);
    BOOST_TEST(shard.state.stats.figures["lmdb_flushes"] == 1u);
  }
  shard.run_flushes(kNow + 10'000);
  BOOST_TEST(shard.state.stats.figures["lmdb_flushes"] == 2u);
}

BOOST_FIXTURE_TEST_CASE(a_write_every_second_is_flushed_once_a_minute, Started) {
  for (int64_t second = 0; second < 150; ++second) {
    shard.run({"incr", "a"});
    shard.write_journal();
    shard.run_flushes(kNow + second * 1000);
  }
  BOOST_TEST(shard.state.stats.figures["lmdb_flushes"] == 2U);
}

BOOST_FIXTURE_TEST_CASE(a_flush_on_a_full_disk_is_retried_after_a_pause, Started) {
  shard.run({"set", "a", "1"});
  shard.write_journal();
  disk.fail_commits(0, 1);
  shard.state.flush_soon = true;
  shard.run_flushes(kNow);
  BOOST_TEST(shard.state.stats.last_flush_failed);
  shard.run_flushes(kNow + 1000);
  BOOST_TEST(!shard.state.stats.last_flush_failed);
  BOOST_TEST(!shard.state.keyspace->flusher().needs_flush());
}

BOOST_FIXTURE_TEST_CASE(recovery_keeps_the_log_identity_unless_the_power_failed, Started) {
  shard.run({"incr", "a"});
  shard.write_journal();
  SingleNodeParts restarted(disk);
  BOOST_TEST(restarted.run({"incr", "a"}) == ":2\r\n");
  BOOST_TEST(restarted.state.log.value == shard.state.log.value);
  disk.lose_power();
  BOOST_TEST(SingleNodeParts(disk).state.log.value != shard.state.log.value);
}

BOOST_FIXTURE_TEST_CASE(recovery_rejects_malformed_entries_and_data_of_a_single_node_in_a_cluster, Started) {
  for (const uint8_t type : {kIdentityEntry, kRecordEntry, uint8_t{200}})
    BOOST_TEST((shard.recovery.replay(type, 1, "\xff").error().code == ErrorCode::kCorrupt));
  shard.state.clustered = true;
  BOOST_TEST((shard.recovery.load(0).error().code == ErrorCode::kInvalid));
}

BOOST_FIXTURE_TEST_CASE(hints_are_stored_once_and_read_in_consecutive_runs, Hints) {
  BOOST_TEST((hints->commit({}).ok() && !disk.files().list("data/hints").ok()));
  hints->stage({{kLog, 1}, {"a", "b"}});
  hints->stage({{kLog, 2}, {"b", "c"}});
  hints->stage({{kLog, 5}, {"e"}});
  BOOST_TEST((hints->contains(kLog) && hints->ends().empty()));
  BOOST_REQUIRE(hints->commit({}).ok());
  BOOST_TEST(open()->bytes() == hints->bytes());
  hints = open();
  BOOST_TEST(hints->records() == 4u);
  BOOST_TEST((hints->read({kLog, 2}, 100).records == std::vector<std::string>{"b", "c"}));
  BOOST_TEST(hints->read({kLog, 1}, 1).records.size() == 1u);
  BOOST_TEST(hints->read({kLog, 4}, 100).records.empty());
}

BOOST_FIXTURE_TEST_CASE(hints_stay_staged_on_a_full_disk_and_only_obsolete_ones_are_deleted, Hints) {
  hints->stage({{kLog, 1}, {"a"}});
  BOOST_REQUIRE(hints->commit({}).ok());
  hints->stage({{kLog, 2}, {"b"}});
  disk.fail_commits(0, 1);
  BOOST_TEST((!hints->commit(Clock{{kLog, 1}}).ok() && hints->failing()));
  BOOST_TEST(hints->ends()[kLog] == 1u);
  BOOST_TEST((hints->commit(Clock{{kLog, 1}}).ok() && !hints->failing()));
  BOOST_TEST((hints->records() == 1 && hints->ends()[kLog] == 2));
  BOOST_REQUIRE(hints->commit(Clock{{kLog, 2}}).ok());
  BOOST_TEST((hints->bytes() == 0 && !open()->contains(kLog)));
}

BOOST_AUTO_TEST_CASE(the_loss_marker_survives_a_power_failure) {
  SimulatedDisk disk(1);
  BOOST_REQUIRE(disk.files().make_directory("data/shard").ok());
  BOOST_REQUIRE(LossMarker(disk.files(), "data/shard").set().ok());
  disk.lose_power();
  LossMarker marker(disk.files(), "data/shard");
  BOOST_TEST(marker.is_set());
  marker.clear();
  BOOST_TEST(!LossMarker(disk.files(), "data/shard").is_set());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
