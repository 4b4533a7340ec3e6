#include "server/shard/shard.h"

#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <initializer_list>
#include <map>
#include <thread>

#include "base/clock.h"
#include "formats/feed/feed_messages.h"
#include "lmdb-store/io/disk.h"
#include "lmdb-store/testing/journal_testing.h"
#include "lmdb-store/testing/store_testing.h"
#include "resp/writer.h"
#include "server/shard/resharding/transfer_messages.h"
#include "server/table/router.h"
#include "server/testing/shard_probe.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(shard_test)

namespace {

// One worker's shards: their environments on the disk, the journal on a file system that can break.
struct World {
  explicit World(ShardId number_of_shards, Shard::Options its_options = {.boot = "boot"})
      : count(number_of_shards), options(std::move(its_options)) {
    BOOST_REQUIRE(files.make_directory(kData).ok());
    start();
  }
  ~World() { stop(); }

  // Recovers what is there and serves.
  void start() {
    pool = std::make_unique<lmdb_store::ReadPool>(current_platform().disk()->pacer, 1);
    flush_thread = std::make_unique<lmdb_store::FlushThread>();
    for (ShardId id = 0; id < count; ++id) {
      auto opened =
          Shard::open(id, directory.path + '/' + std::to_string(id), {*pool, *flush_thread, completions}, options);
      BOOST_REQUIRE_MESSAGE(opened.ok(), (opened.ok() ? "" : opened.error().message));
      shards.push_back(std::move(*opened));
    }
    const auto replay = [this](const lmdb_store::JournalEntry& entry) {
      return shards.at(entry.shard)->replay(entry.type, entry.position, entry.payload);
    };
    lmdb_store::RecoveryOptions recovery_options;
    for (const auto& shard : shards) {
      recovery_options.contained = std::max(recovery_options.contained, shard->flushed_position());
    }
    auto recovery = lmdb_store::recover_journals(files, kData, recovery_options, replay);
    BOOST_REQUIRE_MESSAGE(recovery.ok(), (recovery.ok() ? "" : recovery.error().message));
    auto opened = lmdb_store::Journal::open(files, kData, 0, journal_options, *recovery);
    BOOST_REQUIRE(opened.ok());
    journal = std::move(*opened);
    for (const auto& shard : shards) BOOST_REQUIRE(shard->start(*journal, recovery->cut).ok());
    turn();
    settle();
  }
  // The process ends, as with kill -9.
  void stop() {
    flush_thread.reset();
    pool.reset();
    completions.drain();
    shards.clear();
    journal.reset();
  }
  void restart() {
    stop();
    files.restart();
    start();
  }
  // The system crashes.
  void lose_power() {
    stop();
    files.lose_power();
    boot_again();
    start();
  }
  void boot_again() { options.boot += '+'; }
  void stop_cleanly() {
    for (const auto& shard : shards) BOOST_REQUIRE(shard->close(true).ok());
    stop();
  }
  LogId log(ShardId shard = 0) { return shards[shard]->keyspace().meta().agreed_log().id; }

  // The reply to a command.
  std::string call(ShardId shard, std::initializer_list<std::string_view> words) {
    resp::OutputBuffer out;
    BOOST_REQUIRE(run(shard, words, Level::kStrong, out).outcome == TaskOutcome::kDone);
    return std::string(out.view());
  }
  CommandResult run(ShardId shard, std::initializer_list<std::string_view> words, Level level,
                    resp::OutputBuffer& out) {
    const std::vector<std::string_view> args(words);
    resp::Writer writer(out, resp::Protocol::kResp2);
    Call call;
    call.spec = find_command(args[0]);
    if (!call.spec->subcommands.empty())
      call.spec = &command_by_full_name(std::string(args[0]) + '|' + std::string(args[1]));
    call.args = args;
    call.now_ms = now_ms;
    call.writer = &writer;
    call.router = &router;
    return shards[shard]->commands().run(call, level);
  }
  // Turns of the only voter of a group, until it serves and everything is applied.
  void agree(ShardId shard) {
    GroupMember& member = *ShardProbe::member(*shards[shard]);
    do {
      member.group().tick(boot_ns());
      member.end_turn(boot_ns());
      BOOST_REQUIRE(journal->write().ok());
      BOOST_REQUIRE(journal->sync().ok());
      member.journal_advanced(boot_ns());
      member.end_turn(boot_ns());
    } while (!member.serves() || !member.pending().empty());
  }
  // The end of a loop's turn.
  void turn() {
    completions.drain();
    BOOST_REQUIRE(journal->write().ok());
    for (const auto& shard : shards) shard->turn(now_ms);
  }
  // No flush is under way.
  void settle() {
    turn_until([this] {
      return std::none_of(shards.begin(), shards.end(),
                          [](const auto& s) { return s->keyspace().flusher().flushing(); });
    });
  }
  // All shards flush what is dirty, and what they released is gone.
  void idle() {
    turn();
    now_ms += 60'000;
    turn();
    settle();
  }
  template <typename Condition>
  void turn_until(Condition condition) {
    for (; !condition(); std::this_thread::yield()) turn();
  }

  static constexpr const char* kData = "data";
  static lmdb_store::JournalOptions small_segments() {
    lmdb_store::JournalOptions options;
    options.segment_bytes = 256 << 10;
    options.background = false;
    return options;
  }

  const ShardId count;
  lmdb_store::TemporaryDirectory directory;
  lmdb_store::FaultFileSystem files{1};
  lmdb_store::JournalOptions journal_options = small_segments();
  Shard::Options options;
  int64_t now_ms = 1'700'000'000'000;
  std::unique_ptr<lmdb_store::ReadPool> pool;
  std::unique_ptr<lmdb_store::FlushThread> flush_thread;
  lmdb_store::Completions completions{[] {}};
  std::unique_ptr<lmdb_store::Journal> journal;
  const Router router;
  std::vector<std::unique_ptr<Shard>> shards;
};

constexpr std::string_view kOk = "+OK\r\n";

}  // namespace

BOOST_AUTO_TEST_CASE(a_stop_leaves_to_the_journal_what_it_cannot_flush_in_time) {
  World world(1, {.keyspace = {.batch_pages = 1}, .boot = "boot"});
  for (int key = 0; key < 1000; ++key) world.call(0, {"SET", std::to_string(key), "v"});
  const lmdb_store::Position flushed = world.shards[0]->flushed_position();
  BOOST_TEST(!world.shards[0]->close(true, monotonic_ms()).ok());
  BOOST_TEST(world.shards[0]->flushed_position() == flushed);
  world.lose_power();
  BOOST_TEST(world.shards[0]->keyspace().slots().keys(0) == 1000U);
}

// Among so many shards, one gets at most 120 of the reads of a replay, even on the fastest disk.
BOOST_AUTO_TEST_CASE(the_disk_speed_bounds_the_unflushed_rows_of_a_file_that_exceeds_the_memory) {
  for (const uint64_t cached_bytes : {0, 1 << 30}) {
    World world(1, {.keyspace = {.inline_read_bytes = cached_bytes}, .shards_on_disk = 100'000, .boot = "boot"});
    world.turn();
    for (int key = 0; key < 1000; ++key) world.call(0, {"SET", std::to_string(key), "v"});
    BOOST_TEST(world.shards[0]->overloaded() == (cached_bytes == 0));
    world.turn();
    world.settle();
    BOOST_TEST(world.shards[0]->keyspace().rows().dirty().empty() == (cached_bytes == 0));
    BOOST_TEST(!world.shards[0]->overloaded());
  }
}

BOOST_AUTO_TEST_CASE(a_checkpoint_asked_for_during_a_flush_ends_with_it_when_nothing_was_changed_meanwhile) {
  World world(2);
  BOOST_TEST(world.call(0, {"SET", "a", "1"}) == kOk);
  int ended = 0;
  const auto count = [&ended](const Result<>& result) { ended += result.ok(); };
  world.shards[0]->checkpoint(count);
  world.turn();
  // The journal is the worker's: another shard's entries are no reason to flush this one again.
  BOOST_TEST(world.call(1, {"SET", "b", "1"}) == kOk);
  world.shards[0]->checkpoint(count);
  world.turn_until([&] { return ended == 2; });
  world.turn();
  BOOST_TEST(world.shards[0]->stats().figures["lmdb_flushes"] == 2u, "one of them at the start");
}

BOOST_AUTO_TEST_CASE(keys_expire_after_the_systems_clock_was_set_back) {
  constexpr int64_t kHour = 3'600'000;
  World world(1);
  // As a worker does, which looks at the clock all the time.
  const auto pass = [&world](int64_t ms) {
    for (constexpr int64_t kTickMs = 100; ms > 0; ms -= kTickMs) {
      world.now_ms += kTickMs;
      world.turn();
    }
  };
  BOOST_TEST(world.call(0, {"SET", "a", "1"}) == kOk);
  world.now_ms -= 2 * kHour;
  BOOST_TEST(world.call(0, {"SET", "lock", "1", "NX", "PX", "1000"}) == kOk);
  pass(500);
  BOOST_TEST(world.call(0, {"GET", "lock"}) == "$1\r\n1\r\n");
  pass(2000);
  BOOST_TEST(world.call(0, {"SET", "lock", "1", "NX", "PX", "1000"}) == kOk);
  pass(2500);
  BOOST_TEST(world.shards[0]->keyspace().slots().keys(0) == 1u, "also those that nobody asks for");
}

BOOST_AUTO_TEST_CASE(local_commands_see_nothing_of_what_is_pending_though_the_key_is_only_on_disk) {
  World world(1, {.keyspace = {.inline_read_bytes = 0}, .boot = "boot", .group = Shard::GroupOptions{}});
  const consensus::Configuration alone({{1, "n1"}});
  BOOST_REQUIRE(world.shards[0]->found(1, LogId{LogId::kAgreedBit | 1}, alone).ok());
  world.agree(0);
  resp::OutputBuffer out;
  BOOST_TEST((world.run(0, {"SET", "k", "v"}, Level::kStrong, out).outcome == TaskOutcome::kHeld));
  world.agree(0);
  world.stop_cleanly();
  world.start();
  world.agree(0);
  BOOST_TEST((world.run(0, {"FLUSHDB"}, Level::kStrong, out).outcome == TaskOutcome::kHeld));
  BOOST_TEST((world.run(0, {"EXISTS", "k"}, Level::kLocal, out).outcome == TaskOutcome::kFetch));
}

BOOST_AUTO_TEST_CASE(the_flush_thread_frees_a_destroyed_shard) {
  lmdb_store::FlushThread thread{lmdb_store::WithoutThreads{}};
  World world(1);
  BOOST_TEST(world.call(0, {"HSET", "hash", "field", std::string(1000, 'v')}) == ":1\r\n");
  world.stop_cleanly();
  lmdb_store::ReadPool pool{lmdb_store::WithoutThreads{}};
  auto shard = Shard::open(0, world.directory.path + "/0", {pool, thread, world.completions}, world.options);
  BOOST_REQUIRE(shard.ok() && (*shard)->close(true).ok());
  const lmdb_store::Keyspace& keyspace = (*shard)->keyspace();
  bool done = false;
  Shard::destroy(std::move(*shard), [&done] { done = true; });
  BOOST_TEST((world.completions.drain() == 0 && keyspace.slots().keys(0) == 1));
  BOOST_TEST((thread.run_next() && world.completions.drain() == 1 && done));
  world.start();
  BOOST_TEST(world.call(0, {"HSTRLEN", "hash", "field"}) == ":1000\r\n");
}

// ---- the identity of log R (model, "Identities")

BOOST_AUTO_TEST_CASE(a_crash_of_the_process_or_a_clean_stop_loses_nothing_and_log_r_keeps_its_identity) {
  World world(1);
  const LogId log = world.log();
  BOOST_TEST(world.call(0, {"SET", "a", "1"}) == kOk);
  world.turn();
  world.restart();
  BOOST_TEST((world.log() == log));
  BOOST_TEST(world.call(0, {"INCR", "a"}) == ":2\r\n");
  world.stop_cleanly();
  world.boot_again();
  world.start();
  BOOST_TEST((world.log() == log));
  BOOST_TEST(world.call(0, {"INCR", "a"}) == ":3\r\n");
}

BOOST_AUTO_TEST_CASE(a_crash_of_the_system_may_lose_the_tail_so_log_r_gets_a_new_identity) {
  World world(1);
  const LogId first = world.log();
  BOOST_TEST(world.call(0, {"SET", "a", "1"}) == kOk);
  world.turn();
  world.lose_power();
  const LogId second = world.log();
  BOOST_TEST((second != first));
  BOOST_TEST(world.call(0, {"SET", "a", "2"}) == kOk);
  // What was promised before the first record holds also when its segment is gone.
  world.idle();
  world.lose_power();
  BOOST_TEST((world.log() != first));
  BOOST_TEST((world.log() != second));
}

BOOST_AUTO_TEST_CASE(a_read_of_the_change_feed_waits_for_the_journals_sync) {
  World world(1);
  world.call(0, {"set", "k", "v"});
  resp::OutputBuffer out;
  const std::string present = to_bytes(backup::FeedCursor());
  const auto read = [&] { return world.run(0, {"changefeed", "read", "0", present, "0", "1"}, Level::kStrong, out); };
  const CommandResult held = read();
  BOOST_REQUIRE(held.outcome == TaskOutcome::kHeld);
  world.turn();
  BOOST_TEST((world.shards[0]->records().fate(held.completion) == ReplyFate::kOpen));
  BOOST_REQUIRE(world.journal->sync().ok());
  BOOST_TEST((world.shards[0]->records().fate(held.completion) == ReplyFate::kTrue));
  BOOST_TEST((read().outcome == TaskOutcome::kDone));
}

BOOST_AUTO_TEST_CASE(with_appendfsync_always_a_crash_of_the_system_takes_nothing_until_that_is_changed) {
  World world(1);
  world.options.tail_may_be_lost = false;
  world.lose_power();
  const LogId log = world.log();
  BOOST_TEST(world.call(0, {"SET", "a", "1"}) == kOk);
  world.turn();
  BOOST_REQUIRE(world.journal->sync().ok());
  world.lose_power();
  BOOST_TEST((world.log() == log));
  BOOST_TEST(world.call(0, {"INCR", "a"}) == ":2\r\n");
  world.shards[0]->set_tail_may_be_lost(true);
  BOOST_TEST(world.call(0, {"INCR", "a"}) == ":3\r\n");
  world.turn();
  world.lose_power();
  BOOST_TEST((world.log() != log));
}

BOOST_AUTO_TEST_CASE(a_log_of_which_nobody_saw_a_record_is_not_given_up_again) {
  World world(1);
  BOOST_TEST(world.call(0, {"SET", "a", "1"}) == kOk);
  world.turn();
  world.lose_power();
  const LogId log = world.log();
  world.lose_power();
  BOOST_TEST((world.log() == log));
}

// A segment that was released may still be there after a crash.
BOOST_AUTO_TEST_CASE(what_lmdb_contains_is_ignored_in_the_journal_identities_too) {
  World world(1);
  const LogId first = world.log();
  BOOST_TEST(world.call(0, {"SET", "a", "1"}) == kOk);
  world.turn();
  const std::vector<std::string> paths = world.files.paths();
  std::map<std::string, std::string> old;
  for (const std::string& path : paths) old[path] = world.files.content(path);
  world.lose_power();
  const LogId second = world.log();
  BOOST_TEST((second != first));
  BOOST_TEST(world.call(0, {"SET", "a", "2"}) == kOk);
  world.stop_cleanly();
  for (const std::string& path : world.files.paths()) BOOST_REQUIRE(world.files.unlink(path).ok());
  for (const auto& [path, content] : old) {
    auto file = world.files.open(path, lmdb_store::FileSystem::Open::kCreate);
    BOOST_REQUIRE(file.ok());
    BOOST_REQUIRE((*file)->pwrite(content, 0).ok());
  }
  world.start();
  BOOST_TEST((world.log() == second));
  BOOST_TEST(world.call(0, {"GET", "a"}) == "$1\r\n2\r\n");
}

BOOST_AUTO_TEST_CASE(journals_begin_above_what_lmdb_contains_even_when_no_segment_is_left) {
  World world(1);
  for (int i = 0; i < 3; ++i) {
    BOOST_TEST(world.call(0, {"SET", "a", std::string(200'000, 'x')}) == kOk);
    world.turn();
  }
  world.stop_cleanly();
  for (const std::string& path : world.files.paths()) BOOST_REQUIRE(world.files.unlink(path).ok());
  world.start();
  BOOST_TEST(world.call(0, {"SET", "a", "acknowledged"}) == kOk);
  world.turn();
  world.restart();
  BOOST_TEST(world.call(0, {"GET", "a"}) == "$12\r\nacknowledged\r\n");
}

BOOST_AUTO_TEST_CASE(a_shard_that_nobody_writes_to_keeps_no_segment_of_earlier_starts) {
  World world(2);
  for (int i = 0; i < 5; ++i) {
    BOOST_TEST(world.call(0, {"SET", "a", "1"}) == kOk);
    world.turn();
    world.restart();
  }
  const std::vector<std::string> paths = world.files.paths();
  const auto segments = std::count_if(paths.begin(), paths.end(), [](const auto& p) { return p.ends_with(".wal"); });
  BOOST_TEST(segments <= 1 + world.journal_options.prepared_segments);
}

BOOST_AUTO_TEST_CASE(a_start_that_finds_the_disk_full_serves_reads_and_later_writes) {
  World world(1);
  BOOST_TEST(world.call(0, {"SET", "a", "1"}) == kOk);
  world.turn();
  world.stop();
  world.files.restart();
  const std::vector<std::string> paths = world.files.paths();
  for (const std::string& path : paths) {
    if (path != paths.front()) BOOST_REQUIRE(world.files.unlink(path).ok());  // the prepared ones
  }
  world.files.set_capacity(0);
  world.start();
  BOOST_TEST(world.call(0, {"GET", "a"}) == "$1\r\n1\r\n");
  BOOST_TEST(world.call(0, {"SET", "a", "2"}).starts_with("-MISCONF"));
  world.files.set_capacity(UINT64_MAX);
  world.restart();
  BOOST_TEST(world.call(0, {"SET", "a", "2"}) == kOk);
}

BOOST_AUTO_TEST_CASE(a_source_that_has_lost_its_release_still_erases_the_moved_slots) {
  using Step = TransferRequest::Step;
  World world(1);
  world.call(0, {"set", "a", "moves"});
  world.call(0, {"set", "b", "stays"});
  for (const Step step : {Step::kBegin, Step::kEnd, Step::kErase}) {
    const TransferRequest request{.step = step, .id = 1, .target = 1, .slots = {kSlots / 2, kSlots}};
    resp::OutputBuffer out;
    world.shards[0]->transfer_step(to_bytes(request), wall_ms(), out);
    BOOST_TEST((TransferReply::decode(out.view()).value().status == TransferReply::Status::kDone));
  }
  BOOST_TEST(world.call(0, {"exists", "a"}) == ":0\r\n");
  BOOST_TEST(world.call(0, {"exists", "b"}) == ":1\r\n");
}

BOOST_AUTO_TEST_CASE(an_erasure_waits_for_write_credit_and_keeps_its_position) {
  using Step = TransferRequest::Step;
  World world(1);
  const auto take = [&](Step step) {
    const TransferRequest request{.step = step, .id = 1, .target = 1, .slots = {kSlots / 2, kSlots}};
    resp::OutputBuffer out;
    world.shards[0]->transfer_step(to_bytes(request), wall_ms(), out);
    return TransferReply::decode(out.view()).value();
  };
  world.call(0, {"set", "a", "moves"});
  world.call(0, {"set", "b", "stays"});
  take(Step::kBegin);
  take(Step::kEnd);

  lmdb_store::Keyspace& keyspace = world.shards[0]->keyspace();
  keyspace.credit().begin_round({.merge_bytes = 3 * keyspace.memory().dirty_bytes()});
  BOOST_REQUIRE(keyspace.credit().allows(lmdb_store::Flow::kBackground));
  const TransferReply refused = take(Step::kErase);
  BOOST_TEST((refused.status == TransferReply::Status::kBusy && refused.position == uint64_t{0}));
  BOOST_TEST(keyspace.slots().keys(0) == 2U);

  keyspace.credit().end_round();
  BOOST_TEST((take(Step::kErase).status == TransferReply::Status::kDone));
  BOOST_TEST(world.call(0, {"exists", "a"}) == ":0\r\n");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
