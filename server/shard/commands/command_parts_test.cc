// The classes that run a command on a shard. A test's name begins with its class.
#include <boost/test/unit_test.hpp>

#include "base/random.h"
#include "server/shard/commands/shard_transaction.h"
#include "server/testing/single_node_parts.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(command_parts_test)

namespace {

RequestId id_of(std::string_view user, uint64_t serial, std::string name = "client") {
  RequestId id{std::move(name), serial};
  id.bind_name(user);
  return id;
}

constexpr int64_t kNow = TestCall::kNow;

struct Started {
  void flush() {
    shard.write_journal();
    BOOST_REQUIRE(shard.flushes.flush_now(shard.flushes.flushable_position()).ok());
  }
  // The error of the first check that objects at that point, or a description of the objection.
  std::string objection(CheckPoint point, std::vector<std::string_view> words, const RequestId* id = nullptr) {
    TestCall command(std::move(words));
    parts.records.begin(Level::kStrong, kNow, false);
    command.call.evaluation = &parts.records.evaluation();
    const RequestIdentity identity{id, hash_command(command.words)};
    const auto found =
        parts.checks.check(point, {command.call.spec->flags, Level::kStrong, true, &command.call, identity});
    if (!found) return "none";
    if (found->first_reply) return "repeat " + found->first_reply->reply;
    return found->outcome == Outcome::kDone ? found->error : "wait";
  }
  void exhaust_memory() {
    shard.run({"set", "large", std::string(1000, 'v')});
    EvictionOptions options{.max_bytes = 1'000'000};
    options.set_policy("volatile-lru");
    parts.catalog.configure(options);
    while (!parts.catalog.complete() || !parts.catalog.enabled()) parts.catalog.turn(0, true);
    parts.catalog.set_limits(1, 1);
    BOOST_REQUIRE(parts.catalog.out_of_memory());
  }

  SimulatedDisk disk{1};
  SingleNodeParts shard{disk};
  CommandParts& parts = shard.parts;
};

struct RecordingObserver final : RecordObserver {
  bool wants_records() const override { return wants; }
  void on_proposal(const Record&, bool by_write) override { calls += by_write ? "write " : "read "; }
  void on_applied(const Record& record) override { calls += "applied:" + std::string(record.keys.at(0).key) + " "; }

  bool wants = true;
  std::string calls;
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(runner_commits_only_commands_with_an_effect, Started) {
  BOOST_TEST(shard.run({"set", "a", "1"}) == "+OK\r\n");
  BOOST_TEST(shard.run({"setnx", "a", "2"}) == ":0\r\n");
  BOOST_TEST(shard.run({"mget", "a", "b"}) == "*2\r\n$1\r\n1\r\n$-1\r\n");
  BOOST_TEST(shard.state.keyspace->meta().applied()[shard.state.log] == 1u);
  BOOST_TEST(shard.state.stats.figures["keyspace_hits"] == 1u);
  BOOST_TEST(shard.state.stats.figures["keyspace_misses"] == 1u);
}

BOOST_FIXTURE_TEST_CASE(runner_returns_the_record_and_events_of_its_own_command, Started) {
  parts.records.evaluation().notifier().set_classes(static_cast<uint32_t>(EventClass::kString));
  TestCall set({"set", "a", "1"}), get({"get", "a"});
  const CommandResult written = shard.run(set);
  BOOST_REQUIRE(written.record != nullptr);
  BOOST_TEST(written.record->keys.at(0).key == "a");
  const CommandResult read = shard.run(get);
  BOOST_TEST((read.record == nullptr && read.events.empty()));
  BOOST_REQUIRE(written.events.size() == 1u);
  BOOST_TEST(written.events[0].key == "a");
}

BOOST_FIXTURE_TEST_CASE(missing_rows_name_the_rows_to_fetch_and_nothing_changes, Started) {
  shard.run({"set", "a", "1"});
  flush();
  SingleNodeParts restarted(disk);
  BOOST_TEST(restarted.run({"del", "a", "b"}).empty());
  BOOST_TEST(restarted.parts.missing_rows.take().size() == 2u);
  BOOST_TEST(restarted.state.stats.records == 0u);
  TestCall del({"del", "a", "b"});
  BOOST_TEST((CommandRunner(restarted.parts).run_at_once(del.call, Level::kStrong).outcome == TaskOutcome::kDone));
  BOOST_TEST(del.reply() == ":1\r\n");
}

BOOST_FIXTURE_TEST_CASE(runner_at_once_reads_cold_rows_after_the_import_check_too, Started) {
  shard.run({"set", "a", "1"});
  shard.run({"rdb.import", "start", "7", "loading", "1000", "alone", "online", "source", ""});
  flush();
  SingleNodeParts restarted(disk);
  const RequestId id = id_of("app", 1);
  TestCall get({"get", "a"});
  get.call.once = &id;
  BOOST_TEST((CommandRunner(restarted.parts).run_at_once(get.call, Level::kStrong).outcome == TaskOutcome::kDone));
  BOOST_TEST(get.reply() == "$1\r\n1\r\n");
}

BOOST_FIXTURE_TEST_CASE(committer_keeps_the_events_of_every_background_record, Started) {
  parts.records.evaluation().notifier().set_classes(static_cast<uint32_t>(EventClass::kExpired));
  shard.run({"psetex", "a", "10", "v"});
  shard.run({"psetex", "b", "1000", "v"});
  shard.expiry.turn(kNow + 20);
  shard.expiry.turn(kNow + 2000);
  BOOST_TEST(!parts.records.commit_in_background(parts.records.begin(Level::kStrong, kNow, true)), "it has no effect");
  const std::vector<CommandResult> results = parts.records.take_background_results();
  BOOST_REQUIRE(results.size() == 2u);
  BOOST_TEST(results[0].events.at(0).key + results[1].events.at(0).key == "ab");
  BOOST_TEST(parts.records.take_background_results().empty());
}

BOOST_FIXTURE_TEST_CASE(observers_hear_of_each_record_once_until_they_are_idle, Started) {
  RecordingObserver observer;
  parts.observers.add(observer);
  parts.observers.add(observer);
  shard.run({"psetex", "a", "10", "v"});
  shard.run({"get", "a"});
  parts.observers.drop_idle();
  TestCall late({"get", "a"});
  late.call.now_ms += 20;
  shard.run(late);
  BOOST_TEST(std::exchange(observer.calls, "") == "write applied:a read applied:a ");
  observer.wants = false;
  parts.observers.drop_idle();
  shard.run({"set", "b", "1"});
  BOOST_TEST(observer.calls.empty());
}

BOOST_FIXTURE_TEST_CASE(digests_hide_an_expired_key_only_from_commands, Started) {
  const KeyRef key(0, "a");
  shard.run({"psetex", "a", "10", "v"});
  const uint64_t first = parts.digests.visible(key, Level::kStrong, kNow).value();
  BOOST_TEST(first != 0u);
  BOOST_TEST(parts.digests.visible(key, Level::kStrong, kNow + 20).value() == 0u);
  BOOST_TEST(parts.digests.applied(key).value() == first);
  flush();
  SingleNodeParts restarted(disk);
  BOOST_TEST(!restarted.parts.digests.visible(key, Level::kStrong, kNow).has_value());
  BOOST_TEST(restarted.parts.missing_rows.take().size() == 1u);
}

BOOST_FIXTURE_TEST_CASE(read_accounting_reports_misses_of_reads_only, Started) {
  parts.records.evaluation().notifier().set_classes(static_cast<uint32_t>(EventClass::kKeyMiss));
  TestCall get({"get", "a"}), del({"del", "a"}), encoding({"object", "encoding", "a"});
  encoding.call.spec = &command_by_full_name("object|encoding");
  BOOST_TEST(shard.run(get).events.size() == 1u);
  BOOST_TEST(shard.run(del).events.empty());
  BOOST_TEST(shard.state.stats.figures["keyspace_misses"] == 1u);
  BOOST_TEST(shard.run(encoding).events.empty());
}

BOOST_FIXTURE_TEST_CASE(remembered_replies_answer_a_repetition_and_refuse_other_requests, Started) {
  const RequestId first = id_of("app", 1), second = id_of("app", 2);
  BOOST_TEST(shard.run({"incr", "a"}, &first) == ":1\r\n");
  BOOST_TEST(shard.run({"incr", "a"}, &first) == ":1\r\n");
  BOOST_TEST(shard.run({"incr", "b"}, &first) == "-ERR ID: the command of this serial was another one\r\n");
  BOOST_TEST(shard.run({"incr", "a"}, &second) == ":2\r\n");
  BOOST_TEST(shard.run({"incr", "a"}, &first).starts_with("-ERR ID: serial 1 is older"));
  BOOST_TEST(shard.state.stats.records == 2u);
}

BOOST_FIXTURE_TEST_CASE(remembered_replies_belong_to_a_user, Started) {
  const RequestId mine = id_of("app", 7), yours = id_of("other", 7), forged = id_of("third", 7, mine.client);
  BOOST_TEST(shard.run({"incr", "a"}, &mine) == ":1\r\n");
  BOOST_TEST(shard.run({"incr", "a"}, &yours) == ":2\r\n");
  BOOST_TEST(shard.run({"incr", "a"}, &forged) == ":3\r\n");
  BOOST_TEST(shard.run({"incr", "a"}, &mine) == ":1\r\n");
}

BOOST_FIXTURE_TEST_CASE(remembered_replies_without_a_user_still_match_after_the_upgrade, Started) {
  const RequestId shared{"client", 7}, late{"client", 8};
  const RequestId older = id_of("app", 6), same = id_of("app", 7), next = id_of("app", 8);
  ActiveProtocol protocol;
  parts.records.evaluation().set_active_protocol(protocol);
  protocol.set(kOldestProtocol);
  BOOST_TEST(shard.run({"incr", "a"}, &shared) == ":1\r\n");
  protocol.set(kNewestProtocol);
  for (const RequestId* const id : {&shared, &same}) BOOST_TEST(shard.run({"incr", "a"}, id) == ":1\r\n");
  BOOST_TEST(shard.run({"incr", "a"}, &older).starts_with("-ERR ID: serial 6 is older"));
  BOOST_TEST(shard.run({"incr", "a"}, &next) == ":2\r\n");
  BOOST_TEST(shard.run({"incr", "a"}, &late).starts_with("-TRYAGAIN"), "a copy from a node that lags does not run");
  BOOST_TEST(shard.run({"incr", "a"}, &next) == ":2\r\n");
}

BOOST_FIXTURE_TEST_CASE(remembered_replies_merge_to_the_highest_serial_and_prefer_a_reply_to_a_claim, Started) {
  Evaluation& evaluation = parts.records.evaluation();
  parts.records.begin(Level::kStrong, kNow, true);
  const auto reply_after = [&](const std::string& encoded) {
    RememberedReplies(evaluation).merge("client", evaluation.keep(encoded));
    return Remembered::decode(evaluation.strings().get(KeyRef(kSessionDatabase, "client")).value).value().reply;
  };
  const auto remembered = [](uint64_t serial, std::string_view reply) {
    return Remembered{.serial = serial, .reply = std::string(reply)}.encode();
  };
  BOOST_TEST(reply_after(remembered(2, ":2\r\n")) == ":2\r\n");
  BOOST_TEST(reply_after(remembered(1, ":1\r\n")) == ":2\r\n");
  BOOST_TEST(reply_after(remembered(2, kClaimedReply)) == ":2\r\n");
  BOOST_TEST(reply_after(remembered(3, kClaimedReply)) == kClaimedReply);
  BOOST_TEST(reply_after(remembered(3, ":3\r\n")) == ":3\r\n");
  BOOST_TEST(reply_after("") == ":3\r\n", "a malformed one is ignored");
}

BOOST_FIXTURE_TEST_CASE(checks_are_inactive_in_normal_operation, Started) {
  TestCall set({"set", "a", "1"});
  const RequestId id = id_of("app", 1);
  CheckedRequest request{set.call.spec->flags, Level::kStrong, true, &set.call};
  BOOST_TEST(!parts.checks.any_active<~0u>(request));
  request.identity.id = &id;
  BOOST_TEST(parts.checks.any_active<kAtCommand>(request));
  BOOST_TEST(!parts.checks.any_active<kBeforeCommand>(request));
}

BOOST_FIXTURE_TEST_CASE(checks_make_commands_and_transactions_wait_for_a_long_read, Started) {
  const auto lock = parts.records.evaluation().locks().try_lock(KeyRef(0, "a"), LockMode::kShared, true);
  for (const CheckPoint point : {kBeforeCommand, kQueuedCommand}) {
    BOOST_TEST(objection(point, {"set", "a", "1"}) == "wait");
    BOOST_TEST(objection(point, {"flushall"}) == "wait");
    BOOST_TEST(objection(point, {"set", "b", "1"}) == "none");
    BOOST_TEST(objection(point, {"get", "a"}) == "none");
  }
}

BOOST_FIXTURE_TEST_CASE(checks_refuse_single_and_nested_commands_during_an_import_and_on_a_standby, Started) {
  BOOST_REQUIRE(shard.run({"rdb.import", "start", "7", "loading", "1000", "alone", "offline", "source", ""}) ==
                "+OK\r\n");
  for (const CheckPoint point : {kAtCommand, kNestedCommand}) {
    BOOST_TEST(objection(point, {"get", "a"}) == "LOADING an import is in progress");
    BOOST_TEST(objection(point, {"flushall"}) == "none");
  }
  parts.feed.target().set_state({.role = backup::TargetState::Role::kStandby});
  for (const CheckPoint point : {kAtCommand, kNestedCommand})
    BOOST_TEST(objection(point, {"set", "a", "1"}).starts_with("READONLY"));
}

BOOST_FIXTURE_TEST_CASE(checks_answer_a_repetition_before_they_look_at_memory, Started) {
  const RequestId before = id_of("app", 1), after = id_of("app", 2);
  shard.run({"incr", "a"}, &before);
  exhaust_memory();
  BOOST_TEST(objection(kAtCommand, {"incr", "a"}, &before) == "repeat :1\r\n");
  BOOST_TEST(objection(kAtCommand, {"del", "a"}) == "none");
  BOOST_TEST(shard.run({"incr", "a"}, &after).starts_with("-OOM"));
  BOOST_TEST(objection(kAtCommand, {"incr", "a"}, &after).starts_with("OOM"));
  ShardTransaction transaction(parts, Level::kStrong);
  BOOST_REQUIRE(transaction.begin(kNow, true).ok());
  BOOST_TEST(transaction.check(kDenyOom, {}).value().error.starts_with(kExecAbortPrefix));
  transaction.discard();
}

// The reference has the same keys, and room to index all of them.
BOOST_AUTO_TEST_CASE(catalog_bounds_its_index_and_never_overestimates_the_other_keys) {
  for (const std::string_view policy : {"allkeys-lru", "volatile-lru"}) {
    Started small;
    Started reference;
    EvictionOptions options{.max_bytes = 100'000};
    options.set_policy(policy);
    reference.parts.catalog.configure(options);
    options.max_keys = 320;
    KeyCatalog& catalog = small.parts.catalog;
    catalog.configure(options);
    Random random(1);
    for (int step = 0; step < 6000; ++step) {
      const std::string key = std::to_string(random.below(1500));
      const std::string value(random.below(random.chance(0.02) ? 9000 : 300), 'v');
      std::vector<std::string_view> words{"set", key, value};
      if (random.chance(0.5)) words.insert(words.end(), {"ex", "1000"});
      if (random.chance(0.2)) words = {"del", key};
      for (Started* const each : {&small, &reference}) {
        each->shard.run(words);
        if (step >= 1000) each->parts.catalog.turn(0, true);
      }
      BOOST_REQUIRE_LE(catalog.keys(), options.max_keys * 5 / 4);
      const KeyCatalog& exact = reference.parts.catalog;
      if (step < 1100) continue;
      BOOST_REQUIRE(catalog.complete() && exact.complete() && !catalog.unindexed().empty());
      BOOST_REQUIRE_LE(catalog.bytes(), exact.bytes());
      BOOST_REQUIRE_LE(catalog.pinned_bytes(), exact.pinned_bytes());
      BOOST_REQUIRE_GE(catalog.bytes() + catalog.unindexed().uncertain_bytes(), exact.bytes());
      BOOST_REQUIRE_GE(catalog.bytes(), exact.bytes() * 2 / 3);
    }
  }
}

BOOST_FIXTURE_TEST_CASE(transaction_makes_one_record_or_none, Started) {
  for (const bool commits : {false, true}) {
    TestCall first({"incr", "a"}), second({"incr", "a"});
    ShardTransaction transaction(parts, Level::kStrong);
    BOOST_REQUIRE(!transaction.announce(first.call) && !transaction.needs_rows());
    BOOST_REQUIRE(transaction.begin(kNow, true).ok());
    BOOST_TEST((transaction.run(first.call) == Outcome::kDone && transaction.run(second.call) == Outcome::kDone));
    BOOST_TEST(second.reply() == ":2\r\n");
    if (commits) {
      BOOST_TEST(transaction.commit().value().record != nullptr);
    } else {
      transaction.discard();
    }
    BOOST_TEST(shard.state.stats.records == uint64_t{commits});
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
