// One start of a single node's shard on a simulated disk, assembled from its parts so that tests can reach each.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "server/shard/commands/command_parts.h"
#include "server/shard/commands/command_runner.h"
#include "server/shard/eviction/active_expiry.h"
#include "server/shard/shard_recovery.h"
#include "server/testing/simulated_disk.h"

namespace capstan {

// A command with a buffer for its reply.
struct TestCall {
  static constexpr int64_t kNow = 1'000'000;

  explicit TestCall(std::vector<std::string_view> its_words) : words(std::move(its_words)) {}
  TestCall(const TestCall&) = delete;
  std::string reply() const { return std::string(out.view()); }

  std::vector<std::string_view> words;
  resp::OutputBuffer out;
  resp::Writer writer{out, resp::Protocol::kResp2};
  Call call{.spec = find_command(words[0]), .args = words, .now_ms = kNow, .writer = &writer};
};

struct SingleNodeParts {
  explicit SingleNodeParts(SimulatedDisk& disk)
      : platform(disk), state(open_state(disk)), boot(disk.boot_identity()), parts(state, disk.files(), "shard") {
    disk.journals().stop();
    CHECK(recovery.load(0).ok() && disk.journals().start().ok());
    for (const auto& entry : disk.journals().recovered)
      CHECK(recovery.replay(entry.type, entry.position, entry.payload).ok());
    CHECK(recovery.apply_batch().ok());
    state.journal = &disk.journals().journal();
    CHECK(recovery.finish_single_node(false, boot, LogId{LogId::kAgreedBit | disk.random_word()}).ok());
    const auto log = std::make_shared<SingleNodeLog>(0, state.log, *state.journal, *state.keyspace, state.clock, boot,
                                                     tail_may_be_lost);
    parts.records.set_logs(log, log);
  }

  static ShardState open_state(SimulatedDisk& disk) {
    ShardState opened{.store = std::move(disk.open_store("data/shard").value())};
    opened.keyspace = std::move(lmdb_store::Keyspace::open(*opened.store, {.inline_read_bytes = 0}).value());
    return opened;
  }

  CommandResult run(TestCall& command) { return CommandRunner(parts).run(command.call, Level::kStrong); }
  // Returns the reply, which is empty if rows must be fetched.
  std::string run(std::vector<std::string_view> words, const RequestId* id = nullptr) {
    TestCall command(std::move(words));
    command.call.once = id;
    const TaskOutcome outcome = run(command).outcome;
    CHECK(outcome == (command.out.empty() ? TaskOutcome::kFetch : TaskOutcome::kDone));
    return command.reply();
  }
  void write_journal() const { CHECK(state.journal->write().ok()); }
  void run_flushes(int64_t now_ms) {
    for (int turn = 0; turn < 20; ++turn) {
      flushes.turn(now_ms);
      thread.run_next();
      completions.drain();
    }
  }

  Platform& platform;
  ShardState state;
  std::string boot;
  bool tail_may_be_lost = true;
  lmdb_store::Completions completions{[] {}};
  lmdb_store::FlushThread thread{lmdb_store::WithoutThreads{}};
  CommandParts parts;
  ActiveExpiry expiry{state, parts.records, parts.catalog};
  FlushScheduler flushes{state, parts.feed, platform, thread, completions, {100'000, 1 << 20}};
  ShardRecovery recovery{state, flushes, parts.feed};
};

}  // namespace capstan
