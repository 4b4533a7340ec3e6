#include "server/table/request_guard.h"

#include <boost/test/unit_test.hpp>

#include "server/shard/commands/shard_transaction.h"
#include "server/table/reply_limit.h"
#include "server/testing/limited_shard.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(request_guard_test)

namespace {

struct SmallShard : LimitedShard {
  SmallShard() {
    run({"setrange", "large", "1000000", "x"});
    rules.limit.bytes = 16 * kMib;
  }
  std::string get_many(size_t count) {
    std::vector<std::string_view> words(1 + count, "large");
    words[0] = "mget";
    return run(words);
  }
  Result<CommandResult> run_transaction(const std::vector<std::vector<std::string_view>>& commands) {
    ShardTransaction transaction(shard.parts, Level::kStrong);
    BOOST_REQUIRE(transaction.begin(TestCall::kNow, true).ok());
    for (const std::vector<std::string_view>& words : commands) {
      TestCall command(words);
      limit(command.call);
      BOOST_REQUIRE(transaction.run(command.call) == Outcome::kDone);
    }
    return transaction.commit();
  }
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(a_reply_is_refused_only_if_it_does_not_fit, SmallShard) {
  BOOST_TEST(get_many(4).size() > 4'000'000u);
  BOOST_TEST(is_refusal(get_many(100)));
  BOOST_TEST(get_many(4).size() > 4'000'000u);
}

BOOST_FIXTURE_TEST_CASE(a_write_counts_with_its_later_copies, SmallShard) {
  BOOST_TEST(run({"setrange", "fits", "2000000", "x"}) == ":2000001\r\n");
  BOOST_TEST(is_refusal(run({"setrange", "new", "6000000", "x"})));
  BOOST_TEST(is_refusal(run({"setrange", "large", "60000000", "x"})));
  BOOST_TEST(run({"exists", "new"}) == ":0\r\n");
  BOOST_TEST(run({"strlen", "large"}) == ":1000001\r\n");
}

BOOST_FIXTURE_TEST_CASE(a_refusal_takes_back_what_the_command_has_done, SmallShard) {
  shard.parts.evaluation.notifier().set_classes(static_cast<uint32_t>(EventClass::kGeneric));
  rules.limit.bytes = kMib / 2;
  TestCall command({"getdel", "large"});
  limit(command.call);
  const CommandResult result = shard.run(command);
  BOOST_TEST(is_refusal(command.reply()));
  BOOST_TEST((result.record == nullptr && result.events.empty()));
  BOOST_TEST(run({"del", "large"}) == ":1\r\n");
}

BOOST_FIXTURE_TEST_CASE(a_transaction_is_refused_as_a_whole, SmallShard) {
  for (const std::vector<std::string_view>& repeated :
       {std::vector<std::string_view>{"get", "large"}, {"copy", "large", "copy", "replace"}}) {
    std::vector<std::vector<std::string_view>> commands(40, repeated);
    commands.front() = commands.back() = {"incr", "counter"};
    const Result<CommandResult> result = run_transaction(commands);
    BOOST_TEST((!result.ok() && is_refusal("-" + result.error().message)));
    BOOST_TEST(run({"dbsize"}) == ":1\r\n");
  }
}

BOOST_FIXTURE_TEST_CASE(a_sliced_command_counts_all_its_slices, SmallShard) {
  add_members("set", 0, 2000, 10'000);
  BOOST_TEST(is_refusal(run({"zunion", "1", "set"})));
  BOOST_TEST((runs > 5 && most_held_bytes > 8 * kMib && rules.held_bytes->load() == 0));
  BOOST_TEST(is_refusal(run({"zpopmin", "set", "1999"})));
  BOOST_TEST(run({"zcard", "set"}) == ":2000\r\n");
  BOOST_TEST(shard.state.keyspace->slots().keys(kBulkDatabase) == 0u);
}

BOOST_FIXTURE_TEST_CASE(the_parts_of_a_request_share_the_limit, SmallShard) {
  HeldMemory other_branch;
  other_branch.set(rules, 7, 0, 15 * kMib);
  for (const uint64_t transaction : {7, 8}) {
    TestCall command({"get", "large"});
    limit(command.call);
    command.call.reply_route = kAcrossShards | kFromBranch;
    command.call.transaction = transaction;
    shard.run(command);
    BOOST_TEST(is_refusal(command.reply()) == (transaction == 7));
  }
}

BOOST_FIXTURE_TEST_CASE(a_reply_beyond_the_clients_own_limit_still_closes_it, SmallShard) {
  for (const uint64_t automatic_limit : {UINT64_MAX, 2 * kMib}) {
    rules.max_reply_bytes = automatic_limit;
    TestCall command({"mget", "large", "large", "large", "large"});
    resp::Writer writer(command.out, resp::Protocol::kResp2, 2 * kMib);
    limit(command.call);
    command.call.writer = &writer;
    shard.run(command);
    BOOST_TEST((automatic_limit == UINT64_MAX ? command.reply() == kReplyOverLimit : is_refusal(command.reply())));
  }
}

BOOST_FIXTURE_TEST_CASE(the_hook_may_refuse_a_request, SmallShard) {
  rules.on_growth = [](const MemoryNeed&) { return HasRoom::kNever; };
  BOOST_TEST(run({"setrange", "new", "2000000", "x"}).starts_with("-MISCONF"));
  BOOST_TEST(run({"exists", "new"}) == ":0\r\n");
}

BOOST_FIXTURE_TEST_CASE(the_hook_may_postpone_a_request, SmallShard) {
  std::vector<MemoryNeed> needs;
  rules.on_growth = [&](const MemoryNeed& need) {
    needs.push_back(need);
    return needs.size() > 2 ? HasRoom::kNow : HasRoom::kLater;
  };
  BOOST_TEST(run({"get", "large"}).size() > 1'000'000u);
  BOOST_TEST(needs.empty());
  BOOST_TEST(run({"setrange", "new", "2000000", "x"}) == ":2000001\r\n");
  BOOST_TEST(runs == 3u);
  BOOST_TEST((needs[0].can_postpone && needs[0].bytes > 6'000'000));

  needs.clear();
  const std::vector<std::vector<std::string_view>> commands{{"incr", "counter"}, {"copy", "new", "copy"}};
  for (const TaskOutcome expected : {TaskOutcome::kAgain, TaskOutcome::kAgain, TaskOutcome::kDone})
    BOOST_TEST((run_transaction(commands).value().outcome == expected));
  BOOST_TEST(run({"get", "counter"}) == "$1\r\n1\r\n");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
