// CommandRunner, ActiveExpiry, FlushScheduler, ShardRecovery, HintStore and LossMarker, on a simulated disk.
#include <boost/test/unit_test.hpp>

#include "server/shard/eviction/active_expiry.h"
#include "server/shard/quorums/hint_store.h"
#include "server/shard/quorums/loss_marker.h"
#include "server/shard/shard_recovery.h"
#include "server/testing/simulated_disk.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(shard_parts_test)

namespace {

constexpr int64_t kNow = 1'000'000;

ShardState open_state(SimulatedDisk& disk) {
  ShardState state{.store = std::move(disk.open_store("data/shard").value())};
  state.keyspace = std::move(lmdb_store::Keyspace::open(*state.store, {.inline_read_bytes = 0}).value());
  return state;
}

// One start of a single node's shard.
struct Parts {
  explicit Parts(SimulatedDisk& disk)
      : state(open_state(disk)), boot(disk.boot_identity()), runner(state, disk.files(), "shard") {
    disk.journals().stop();
    CHECK(recovery.load(0).ok() && disk.journals().start().ok());
    for (const auto& entry : disk.journals().recovered)
      CHECK(recovery.replay(entry.type, entry.position, entry.payload).ok());
    state.journal = &disk.journals().journal();
    CHECK(recovery.finish_single_node(false, boot, LogId{LogId::kAgreedBit | disk.random_word()}).ok());
    const auto log = std::make_shared<SingleNodeLog>(0, state.log, *state.journal, *state.keyspace, state.clock, boot,
                                                     tail_may_be_lost);
    runner.set_logs(log, log);
  }

  // Returns the reply, which is empty if rows must be fetched.
  std::string run(const std::vector<std::string_view>& words) {
    resp::OutputBuffer out;
    resp::Writer writer(out, resp::Protocol::kResp2);
    Call call{.spec = find_command(words[0]), .args = words, .now_ms = kNow, .writer = &writer};
    const Outcome outcome = runner.run(*call.spec, call, Level::kStrong);
    CHECK(outcome == (out.empty() ? Outcome::kFetch : Outcome::kDone));
    return std::string(out.view());
  }
  void write_journal() const { CHECK(state.journal->write().ok()); }
  void run_flushes(int64_t now_ms) {
    for (int turn = 0; turn < 20; ++turn) {
      flushes.turn(now_ms);
      thread.run_next();
      completions.drain();
    }
  }

  ShardState state;
  std::string boot;
  bool tail_may_be_lost = true;
  lmdb_store::Completions completions{[] {}};
  lmdb_store::FlushThread thread{lmdb_store::WithoutThreads{}};
  CommandRunner runner;
  ActiveExpiry expiry{state, runner};
  FlushScheduler flushes{state, runner.feed(), thread, completions, {100'000, 1 << 20}};
  ShardRecovery recovery{state, flushes, runner.feed()};
};

struct Started {
  SimulatedDisk disk{1};
  Parts shard{disk};
};

struct Hints {
  static constexpr LogId kLog{5};
  std::unique_ptr<HintStore> open() { return std::move(HintStore::open(disk, "data/hints").value()); }
  SimulatedDisk disk{1};
  std::unique_ptr<HintStore> hints = open();
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(runner_commits_only_commands_with_an_effect, Started) {
  BOOST_TEST(shard.run({"set", "a", "1"}) == "+OK\r\n");
  BOOST_TEST(shard.run({"setnx", "a", "2"}) == ":0\r\n");
  BOOST_TEST(shard.run({"mget", "a", "b"}) == "*2\r\n$1\r\n1\r\n$-1\r\n");
  BOOST_TEST(shard.state.keyspace->meta().applied()[shard.state.log] == 1u);
  BOOST_TEST(shard.state.stats.keyspace_hits == 1u);
  BOOST_TEST(shard.state.stats.keyspace_misses == 1u);
}

BOOST_FIXTURE_TEST_CASE(runner_names_the_rows_to_fetch_and_changes_nothing, Started) {
  shard.run({"set", "a", "1"});
  shard.write_journal();
  BOOST_REQUIRE(shard.flushes.flush_now(shard.flushes.flushable_position()).ok());
  Parts restarted(disk);
  BOOST_TEST(restarted.run({"del", "a", "b"}).empty());
  BOOST_TEST(restarted.runner.take_wanted_rows().size() == 2u);
  BOOST_TEST(restarted.state.stats.records == 0u);
}

BOOST_FIXTURE_TEST_CASE(expiry_removes_due_keys_in_slices_while_enabled, Started) {
  for (size_t key = 0; key <= ActiveExpiry::kSliceKeys; ++key) shard.run({"psetex", std::to_string(key), "10", "v"});
  shard.run({"psetex", "later", "5000", "v"});
  shard.expiry.set_enabled(false);
  BOOST_TEST(!shard.expiry.turn(kNow + 20));
  shard.expiry.set_enabled(true);
  BOOST_TEST(shard.expiry.turn(kNow + 20));
  BOOST_TEST(shard.state.stats.expired_keys == ActiveExpiry::kSliceKeys);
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
    BOOST_TEST(shard.state.stats.flushes == 1u);
  }
  shard.run_flushes(kNow + 10'000);
  BOOST_TEST(shard.state.stats.flushes == 2u);
}

BOOST_FIXTURE_TEST_CASE(a_flush_on_a_full_disk_is_retried_after_a_pause, Started) {
  shard.run({"set", "a", "1"});
  shard.write_journal();
  disk.fail_commits(0, 1);
  shard.flushes.flush_soon();
  shard.run_flushes(kNow);
  BOOST_TEST(shard.state.stats.last_flush_failed);
  shard.run_flushes(kNow + 1000);
  BOOST_TEST(!shard.state.stats.last_flush_failed);
  BOOST_TEST(!shard.state.keyspace->flusher().needs_flush());
}

BOOST_FIXTURE_TEST_CASE(recovery_keeps_the_log_identity_unless_the_power_failed, Started) {
  shard.run({"incr", "a"});
  shard.write_journal();
  Parts restarted(disk);
  BOOST_TEST(restarted.run({"incr", "a"}) == ":2\r\n");
  BOOST_TEST(restarted.state.log.value == shard.state.log.value);
  disk.lose_power();
  BOOST_TEST(Parts(disk).state.log.value != shard.state.log.value);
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
