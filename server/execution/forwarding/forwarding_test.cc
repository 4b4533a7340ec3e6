#include "server/execution/forwarding/forwarding.h"

#include <boost/test/unit_test.hpp>
#include <string>
#include <vector>

#include "base/clock.h"
#include "resp/parser.h"
#include "server/execution/forwarding/call_batches.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(forwarding_test)

namespace {

// The words of the one message that the bytes are; it owns them.
struct Message {
  explicit Message(const resp::OutputBuffer& out) : bytes(out.view()), parser(limits) {
    const resp::Parsed parsed = parser.next(bytes, words);
    BOOST_REQUIRE(parsed.outcome == resp::Outcome::kCommand && parsed.consumed == bytes.size());
  }
  std::span<const std::string_view> view() const { return words; }

  std::string bytes;
  resp::Limits limits;
  resp::Parser parser;
  resp::Arguments words;
};

OwnedArguments arguments(std::vector<std::string_view> words) { return OwnedArguments(words); }

Task command(std::vector<std::string_view> words) {
  Task task;
  task.reply_to = {3, 0, 77, 9};
  task.shard = 5;
  task.protocol = resp::Protocol::kResp3;
  task.consistency.timeout_ms = 1234;
  task.database = 7;
  task.spec = find_by_full_name(words[0]);
  task.payload = arguments(std::move(words));
  return task;
}

std::unique_ptr<Task> decoded(uint64_t id, const Task& task) {
  resp::OutputBuffer out;
  encode_call(id, task, 5000, out);
  Result<std::unique_ptr<Task>> read = decode_call(Message(out).view(), 9000);
  BOOST_REQUIRE(read.ok());
  return std::move(*read);
}

std::vector<std::string> strings(const OwnedArguments& arguments) {
  return {arguments.words().begin(), arguments.words().end()};
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_command_arrives_as_it_was_sent) {
  const std::string binary("\r\n\0x", 4);
  const auto task = decoded(41, command({"set", "key", binary}));
  BOOST_TEST(task->remote.has_value());
  BOOST_TEST(task->reply_to.place == 41u);
  BOOST_TEST(task->reply_to.client == 77u);
  BOOST_TEST(task->shard == 5u);
  BOOST_TEST((task->consistency.level == Level::kStrong));
  BOOST_TEST((task->protocol == resp::Protocol::kResp3));
  BOOST_TEST(task->consistency.timeout_ms == 1234);
  BOOST_TEST(task->database == 7);
  BOOST_TEST(task->spec == find_by_full_name("set"));
  BOOST_TEST(strings(*task->as<OwnedArguments>()) == (std::vector<std::string>{"set", "key", binary}),
             boost::test_tools::per_element());
}

BOOST_AUTO_TEST_CASE(what_its_level_asks_for_goes_along) {
  Task task = command({"incr", "key"});
  task.consistency.id = RequestId{"me", 12};
  task.consistency.after = "c0ffee";
  task.consistency.max_age_ms = 250;
  task.freshness.seen = Clock{{LogId{5}, 17}};
  const auto read = decoded(1, task);
  BOOST_REQUIRE(read->consistency.id);
  BOOST_TEST(read->consistency.id->client == "me");
  BOOST_TEST(read->consistency.id->serial == 12u);
  BOOST_TEST(read->consistency.after == "c0ffee");
  BOOST_TEST(read->consistency.max_age_ms == 250);
  BOOST_TEST((read->freshness.seen == task.freshness.seen));
  BOOST_TEST(strings(*read->as<OwnedArguments>()) == (std::vector<std::string>{"incr", "key"}),
             boost::test_tools::per_element());
  BOOST_TEST(!decoded(1, command({"incr", "key"}))->consistency.id);
}

// A message that is larger than its receiver takes breaks the link, and with it what others have under way.
BOOST_AUTO_TEST_CASE(no_message_is_larger_than_it_was_estimated) {
  constexpr uint64_t kHead = 1024;
  const std::string name(3000, 'n');
  const uint64_t most = ~uint64_t{0};
  std::vector<Task> tasks;
  tasks.push_back(command({"set", name, ""}));
  tasks.push_back(command({"incr", "key"}));
  tasks.back().consistency.id = RequestId{name, most};
  tasks.push_back(command({"incr", "key"}));
  tasks.back().consistency.after = name;
  tasks.push_back(command({"watch"}));
  tasks.back().payload = DigestRequest();
  for (size_t i = 0; i < 1000; ++i) tasks.back().as<DigestRequest>()->keys.push_back({15, name.substr(i), most});
  tasks.push_back(command({"exec"}));
  tasks.back().payload = Transaction();
  for (size_t i = 0; i < 1000; ++i) {
    tasks.back().as<Transaction>()->watched.push_back({15, name.substr(i), most});
    tasks.back().as<Transaction>()->commands.push_back({find_by_full_name("get"), 15, arguments({"get", ""})});
  }
  for (const Task& task : tasks) {
    resp::OutputBuffer out;
    encode_call(most, task, 5000, out);
    BOOST_TEST(out.view().size() <= forwarded_bytes(task) + kHead);
  }
}

BOOST_AUTO_TEST_CASE(a_transaction_arrives_with_its_watched_keys) {
  Task task = command({"exec"});
  task.payload = Transaction();
  task.as<Transaction>()->watched.push_back({2, "watched", 0xffffffffffffffffu});
  task.as<Transaction>()->commands.push_back({find_by_full_name("set"), 1, arguments({"SET", "a", "1"})});
  task.as<Transaction>()->commands.push_back({find_by_full_name("get"), 3, arguments({"get", "a"})});
  const auto read = decoded(1, task);
  BOOST_REQUIRE(read->as<Transaction>());
  BOOST_TEST(read->spec == find_by_full_name("exec"));
  BOOST_REQUIRE_EQUAL(read->as<Transaction>()->watched.size(), 1u);
  BOOST_TEST(read->as<Transaction>()->watched[0].name == "watched");
  BOOST_TEST(read->as<Transaction>()->watched[0].digest == 0xffffffffffffffffu);
  BOOST_REQUIRE_EQUAL(read->as<Transaction>()->commands.size(), 2u);
  BOOST_TEST(strings(read->as<Transaction>()->commands[0].arguments) == (std::vector<std::string>{"SET", "a", "1"}),
             boost::test_tools::per_element());
  BOOST_TEST(read->as<Transaction>()->commands[1].database == 3);
  // Its outcome finds its way back.
  read->as<Transaction>()->reply_ends = {5, 12};
  resp::OutputBuffer out;
  encode_answer(*read, "+OK\r\n$1\r\n1\r\n", 8, Clock{{LogId{5}, 1000}}, out);
  const Message message(out);
  const Result<Answer> answer = decode_answer(message.view());
  BOOST_REQUIRE(answer.ok());
  BOOST_TEST(answer->id == 1u);
  BOOST_TEST(answer->weight == 8u);
  BOOST_TEST((answer->seen == Clock{{LogId{5}, 1000}}));
  BOOST_REQUIRE(take_answer(*answer, task));
  BOOST_TEST(task.as<Transaction>()->reply_ends == (std::vector<size_t>{5, 12}), boost::test_tools::per_element());
}

BOOST_AUTO_TEST_CASE(an_aborted_transaction_is_told_from_one_that_ran) {
  Task task = command({"exec"});
  task.payload = Transaction();
  task.as<Transaction>()->aborted = true;
  resp::OutputBuffer out;
  encode_answer(task, {}, 0, {}, out);
  const Message message(out);
  Task asked = command({"exec"});
  asked.payload = Transaction();
  BOOST_REQUIRE(take_answer(decode_answer(message.view()).value(), asked));
  BOOST_TEST(asked.as<Transaction>()->aborted);
}

BOOST_AUTO_TEST_CASE(watched_keys_come_back_with_their_digests) {
  Task task = command({"get", "x"});
  task.payload = DigestRequest();
  task.as<DigestRequest>()->keys.push_back({1, "a", 0});
  task.as<DigestRequest>()->keys.push_back({2, "b", 0});
  const auto read = decoded(3, task);
  BOOST_REQUIRE(read->as<DigestRequest>() && read->as<DigestRequest>()->keys.size() == 2);
  read->as<DigestRequest>()->keys[0].digest = 11;
  read->as<DigestRequest>()->keys[1].digest = 22;
  resp::OutputBuffer out;
  encode_answer(*read, {}, 0, {}, out);
  const Message message(out);
  BOOST_REQUIRE(take_answer(decode_answer(message.view()).value(), task));
  BOOST_TEST(task.as<DigestRequest>()->keys[1].digest == 22u);
}

BOOST_AUTO_TEST_CASE(how_many_hold_it_comes_back) {
  Task task = command({"wait", "1", "0"});
  task.payload = HoldersRequest{77, 0};
  const auto read = decoded(3, task);
  BOOST_REQUIRE(read->as<HoldersRequest>());
  BOOST_TEST(read->as<HoldersRequest>()->index == 77u);
  read->as<HoldersRequest>()->holders = 2;
  resp::OutputBuffer out;
  encode_answer(*read, {}, 0, {}, out);
  const Message message(out);
  BOOST_REQUIRE(take_answer(decode_answer(message.view()).value(), task));
  BOOST_TEST(task.as<HoldersRequest>()->holders == 2u);
}

BOOST_AUTO_TEST_CASE(a_refusal_says_that_the_task_was_not_accepted) {
  resp::OutputBuffer out;
  encode_notice(*decoded(99, command({"get", "x"})), Answer::Outcome::kRefused, out);
  const Message message(out);
  const Result<Answer> answer = decode_answer(message.view());
  BOOST_REQUIRE(answer.ok());
  BOOST_TEST((answer->outcome == Answer::Outcome::kRefused));
  BOOST_TEST(answer->id == 99u);
}

BOOST_AUTO_TEST_CASE(a_command_that_waits_is_known_to_and_keeps_its_time) {
  Task task = command({"blpop", "l", "0"});
  BOOST_TEST(decoded(1, task)->blocking->since_ms == 0);
  task.blocking.edit().since_ms = 4700;
  const auto read = decoded(7, task);
  BOOST_TEST(read->blocking->since_ms == 8700);  // by the other node's clock
  BOOST_TEST(read->state != nullptr);
  resp::OutputBuffer out;
  encode_blocked(*read, out);
  const Message message(out);
  const Answer answer = decode_answer(message.view()).value();
  BOOST_TEST((answer.outcome == Answer::Outcome::kBlocked));
  BOOST_TEST(answer.id == 7u);
}

// 0 would say that it does not wait.
BOOST_AUTO_TEST_CASE(a_client_may_have_waited_for_longer_than_this_machine_runs) {
  constexpr int64_t kYearMs = int64_t{365} * 24 * 3600 * 1000;
  Task task = command({"blpop", "key", "0"});
  const int64_t now_ms = monotonic_ms();
  task.blocking.edit().since_ms = now_ms - kYearMs;
  resp::OutputBuffer out;
  encode_call(1, task, now_ms, out);
  BOOST_TEST(decode_call(Message(out).view(), now_ms).value()->blocking->since_ms > 0);
}

BOOST_AUTO_TEST_CASE(waiting_is_ended_as_it_was_asked) {
  for (const Unblock how : {Unblock::kAsTimeout, Unblock::kWithError}) {
    resp::OutputBuffer out;
    encode_unblock({7, how}, out);
    const Message message(out);
    const UnblockRequest request = decode_unblock(message.view()).value();
    BOOST_TEST(request.id == 7u);
    BOOST_TEST((request.how == how));
  }
  using Words = std::vector<std::string_view>;
  BOOST_TEST(!decode_unblock(Words{"unblock", "1", "7"}).ok());
  BOOST_TEST(!decode_unblock(Words{"unblock", "1", "7", "perhaps"}).ok());
  BOOST_TEST(!decode_unblock(Words{"unblock", "2", "7", "error"}).ok());
}

BOOST_AUTO_TEST_CASE(what_is_malformed_is_refused) {
  using Words = std::vector<std::string_view>;
  const Words good = {"call", "1", "1", "2", "0", "STRONG", "2", "100", "command", "0", "get", "get", "k"};
  BOOST_TEST(decode_call(good, 0).ok());
  for (size_t size = 0; size + 2 < good.size(); ++size)
    BOOST_TEST(!decode_call(Words(good.begin(), good.begin() + static_cast<long>(size)), 0).ok());
  const auto with = [&good](size_t index, std::string_view word) {
    Words words = good;
    words[index] = word;
    return decode_call(words, 0);
  };
  BOOST_TEST(!with(1, "2").ok());
  BOOST_TEST(!with(2, "x").ok());
  BOOST_TEST(!with(5, "WEAK").ok());
  BOOST_TEST(!with(6, "4").ok());
  BOOST_TEST(!with(9, "16").ok());  // reserved
  BOOST_TEST(!with(9, "256").ok());
  BOOST_TEST((with(10, "nosuchcommand").error().code == ErrorCode::kNotFound));
  BOOST_TEST(!with(10, "ping").ok());  // not of a shard
  BOOST_TEST(!decode_answer(Words{"answer", "1", "5"}).ok());
  BOOST_TEST(!decode_answer(Words{"answer", "1", "5", "perhaps"}).ok());
  BOOST_TEST(!decode_answer(Words{"answer", "1", "5", "done", "0", "0"}).ok());
}

BOOST_AUTO_TEST_CASE(an_answer_that_does_not_fit_its_task_is_refused) {
  using Words = std::vector<std::string_view>;
  Task task = command({"exec"});
  task.payload = Transaction();
  task.as<Transaction>()->commands.push_back({find_by_full_name("get"), 0, arguments({"get", "a"})});
  const std::string_view nothing("\0", 1);  // a clock
  const auto fits = [&task](const Words& words) {
    task.as<Transaction>()->reply_ends.clear();
    return take_answer(decode_answer(words).value(), task);
  };
  BOOST_TEST(fits({"answer", "1", "1", "done", "0", nothing, "+OK\r\n", "5"}));
  BOOST_TEST(!fits({"answer", "1", "1", "done", "0", nothing, "+OK\r\n", "6"}));
  BOOST_TEST(!fits({"answer", "1", "1", "done", "0", nothing, "+OK\r\n"}));
  BOOST_TEST(!fits({"answer", "1", "1", "done", "0", nothing, "+OK\r\n", "2", "5"}));
}

BOOST_AUTO_TEST_CASE(a_batch_carries_what_single_calls_do) {
  std::array sent{command({"set", "key", std::string_view("\r\n\0", 3)}), command({"get", ""}), command({"get", "k"})};
  MessageBuffer calls;
  MessageBuffer answers;
  const Clock seen{{LogId{1}, 2}};
  for (uint64_t id = 0; id < sent.size(); ++id) {
    sent[id].options.no_touch = true;
    sent[id].max_reply_bytes = 999;
    sent[id].consistency.level = Level::kLocal;
    sent[id].reply_to.client += id;
    BOOST_REQUIRE(batch_call(id, sent[id], calls));
  }
  const Message message(calls.messages());
  CallBatchReader reader(message.view());
  for (uint64_t id = 0; id < sent.size(); ++id) {
    const std::unique_ptr<Task> task = reader.next();
    BOOST_REQUIRE(task != nullptr && task->remote && task->options.confined);
    resp::OutputBuffer expected;
    resp::OutputBuffer found;
    encode_call(id, sent[id], 0, expected);
    encode_call(task->reply_to.place, *task, 0, found);
    BOOST_TEST(found.view() == expected.view());
    BOOST_REQUIRE(batch_answer(*task, std::to_string(id), id + 10, seen, answers));
  }
  BOOST_TEST((reader.next() == nullptr && reader.ok()));
  uint64_t id = 0;
  const Result<> read = read_answers(Message(answers.messages()).view(), [&](const Answer& answer) {
    BOOST_TEST(
        (answer.id == id && answer.weight == id + 10 && answer.reply == std::to_string(id) && answer.seen == seen));
    ++id;
  });
  BOOST_TEST((read.ok() && id == sent.size()));
}

BOOST_AUTO_TEST_CASE(a_batch_names_a_subcommand_in_full) {
  Task sent = command({"get", "k"});
  sent.spec = find_by_full_name("object|encoding");
  sent.payload = arguments({"object", "encoding", "k"});
  MessageBuffer calls;
  BOOST_REQUIRE(batch_call(1, sent, calls));
  const std::unique_ptr<Task> task = CallBatchReader(Message(calls.messages()).view()).next();
  BOOST_TEST((task != nullptr && task->spec == sent.spec));
}

// Release 0.8 would take that command for the subcommand before it.
BOOST_AUTO_TEST_CASE(no_subcommand_in_a_batch_has_the_name_of_a_forwarded_command) {
  for (size_t number = 0; number < command_count(); ++number) {
    const CommandSpec& spec = command_by_number(number);
    if (spec.container == nullptr || !fits_in_batch(spec, {})) continue;
    const CommandSpec* const namesake = find_by_full_name(spec.name);
    BOOST_TEST((namesake == nullptr || namesake->run == nullptr || namesake->scope == Scope::kConnection), spec.name);
  }
}

BOOST_AUTO_TEST_CASE(a_batch_carries_quorums_clocks_and_scripts) {
  const Clock seen{{LogId{5}, 7}};
  Task sent = command({"eval", "return 1", "0"});
  sent.consistency.write = {Quorum::Kind::kNumber, 2};
  sent.consistency.read = {Quorum::Kind::kAll};
  sent.freshness.seen = seen;
  sent.freshness.chain = 3;
  MessageBuffer calls;
  BOOST_REQUIRE(batch_call(4, sent, calls));
  const std::unique_ptr<Task> task = CallBatchReader(Message(calls.messages()).view()).next();
  resp::OutputBuffer expected;
  resp::OutputBuffer found;
  encode_call(4, sent, 0, expected);
  encode_call(4, *task, 0, found);
  BOOST_TEST((found.view() == expected.view() && decoded(4, sent)->freshness.chain == 3));
  MessageBuffer answers;
  const std::vector<Clock> shown{seen, Clock()};
  for (const Clock& clock : shown) BOOST_REQUIRE(batch_answer(*task, ":1\r\n", 0, clock, answers));
  std::vector<Clock> read;
  const auto take = [&read](const Answer& answer) { read.push_back(answer.seen); };
  BOOST_TEST((read_answers(Message(answers.messages()).view(), take).ok() && read == shown));
}

BOOST_AUTO_TEST_CASE(a_run_and_its_endings_travel_in_the_form_of_exec) {
  const auto run_of = [](std::vector<std::string_view> words) {
    Task task;
    task.consistency.timeout_ms = 1000;
    task.spans = true;
    task.payload.emplace<Run>().commands.push_back({find_by_full_name(words[0]), 0, arguments(words)});
    return task;
  };
  const std::unique_ptr<Task> read = decoded(1, run_of({"incr", "a"}));
  BOOST_REQUIRE(read->is_run() && read->commands().size() == 1 && read->spec == nullptr);
  using enum Run::Ending;
  const std::tuple<Run::Ending, std::string_view, std::string_view, std::string_view, Run::Ending> cases[] = {
      {kCommitted, ":1\r\n", ":1\r\n", "4", kCommitted},
      {kReturned, "", "-ERR the requests cannot run together\r\n", "refused", kReturned},
      {kReturned, "-TRYAGAIN\r\n", "-TRYAGAIN\r\n", "refused", kReturned},
      {kUncertain, "-UNCERTAIN no answer\r\n", "-UNCERTAIN no answer\r\n", "refused", kReturned}};
  for (const auto& [ending, reply, sent_reply, last_word, ending_of_reads] : cases) {
    read->as<Run>()->ending = ending;
    read->as<Run>()->reply_ends = {4};
    resp::OutputBuffer out;
    encode_answer(*read, reply, 0, Clock(), out);
    const Message message(out);
    const Answer answer = decode_answer(message.view()).value();
    BOOST_TEST((answer.reply == sent_reply && answer.more.size() == 1 && answer.more[0] == last_word));
    Task writes = run_of({"incr", "a"});
    Task reads = run_of({"get", "a"});
    BOOST_TEST((take_answer(answer, writes) && writes.as<Run>()->ending == ending));
    BOOST_TEST((take_answer(answer, reads) && reads.as<Run>()->ending == ending_of_reads));
  }
}

BOOST_AUTO_TEST_CASE(the_ids_of_a_run_arrive_if_they_name_its_commands) {
  Task task;
  task.consistency.timeout_ms = 1000;
  task.spans = true;
  Run& run = task.payload.emplace<Run>();
  for (int i = 0; i < 3; ++i) run.commands.push_back({find_by_full_name("incr"), 0, arguments({"incr", "a"})});
  run.identities = {{0, 1, false, {"first", 4}, 5}, {1, 2, true, {"second", 6}, UINT64_MAX}};
  const std::unique_ptr<Task> read = decoded(1, task);
  const auto fields = [](const Run::Identity& each) {
    return std::tie(each.first_command, each.commands, each.is_block, each.id, each.hash);
  };
  BOOST_TEST(std::ranges::equal(read->as<Run>()->identities, run.identities, {}, fields, fields));
  for (const uint32_t commands : {0U, 3U, UINT32_MAX}) {
    run.identities[1].commands = commands;
    resp::OutputBuffer out;
    encode_call(1, task, 5000, out);
    BOOST_TEST(!decode_call(Message(out).view(), 9000).ok());
  }
}

BOOST_AUTO_TEST_CASE(the_flag_of_a_run_fits_only_a_spanning_exec) {
  const auto is_taken = [](std::string_view flags, const std::vector<std::string_view>& payload) {
    std::vector<std::string_view> words{"call", "1", "1", "1", "0", "strong", "2", "1000", "reach", flags};
    words.insert(words.end(), payload.begin(), payload.end());
    return decode_call(words, 0).ok();
  };
  const std::vector<std::string_view> exec{"exec", "0", "0", "get", "2", "get", "a"};
  BOOST_TEST(is_taken("35", exec));
  BOOST_TEST(!is_taken("33", exec));
  BOOST_TEST(!is_taken("35", {"command", "0", "get", "get", "a"}));
}

BOOST_AUTO_TEST_CASE(a_call_with_an_option_is_not_batched) {
  const std::vector<void (*)(Task&)> options = {[](Task& task) { task.consistency.id.emplace(); },
                                                [](Task& task) { task.consistency.after = "token"; },
                                                [](Task& task) { task.consistency.max_age_ms = 0; },
                                                [](Task& task) { task.consistency.importer = 1; },
                                                [](Task& task) { task.consistency.trace.sampled = true; },
                                                [](Task& task) { task.spans = true; },
                                                [](Task& task) { task.blocking.edit().since_ms = 1; },
                                                [](Task& task) { task.blocking.edit().probe_waited_ms = 0; },
                                                [](Task& task) { task.payload = Transaction(); }};
  MessageBuffer out;
  for (const auto set_option : options) {
    Task task = command({"get", "k"});
    set_option(task);
    BOOST_TEST(!batch_call(1, task, out));
  }
  BOOST_TEST(!batch_answer(*decoded(1, command({"get", "k"})), "+OK\r\n", 0, Clock(), out));
  BOOST_TEST(out.messages().empty());
}

BOOST_AUTO_TEST_CASE(batches_and_other_messages_keep_their_order) {
  MessageBuffer out;
  Task other_database = command({"get", "fourth"});
  other_database.database = 0;
  batch_call(1, command({"get", "first"}), out);
  encode_call(2, command({"get", "second"}), 0, out.messages());
  batch_call(3, command({"get", "third"}), out);
  batch_call(4, other_database, out);
  size_t at = 0;
  for (const char* const word : {"calls", "first", "second", "calls", "third", "calls", "fourth"})
    at = out.messages().view().find(word, at);
  BOOST_TEST(at != std::string_view::npos);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
