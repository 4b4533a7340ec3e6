#include "server/shard/transactions/branch_messages.h"

#include <boost/test/unit_test.hpp>

#include "server/shard/transactions/branch_commands.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(branch_messages_test)

namespace {

BranchCall call_of(const CommandSpec& spec, const std::vector<std::string_view>& words, Database database = 0) {
  return {.spec = &spec, .database = database, .arguments = OwnedArguments(words)};
}

std::string bytes_of(const BranchRequest& request) {
  std::string bytes;
  Encoder out(bytes);
  request.encode(out);
  return bytes;
}

std::optional<BranchRequest> request_in(std::string_view bytes) {
  Decoder in(bytes);
  BranchRequest request = BranchRequest::decode(in);
  return in.done() ? std::optional(std::move(request)) : std::nullopt;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_request_arrives_as_it_was_sent) {
  BranchRequest sent{.kind = BranchRequest::Kind::kDecide,
                     .header = {{1, 2, 3}, {-4, 5}, Hlc{6}, 7, true, "n8", 9},
                     .number = 10,
                     .then_prepare = true,
                     .age_ms = 11,
                     .patience_ms = 12,
                     .commit_time = Hlc{13},
                     .participants = {14, 300}};
  sent.calls.push_back(call_of(*find_command("blpop"), {"BLPOP", "list", "0"}, 15));
  sent.calls[0].protocol = resp::Protocol::kResp3;
  sent.calls[0].guests = {{"guest", "copy"}};
  sent.calls.push_back(call_of(kReadDigest, {kReadDigest.name, "key"}));
  const std::string bytes = bytes_of(sent);
  const BranchRequest read = request_in(bytes).value();
  BOOST_TEST(bytes_of(read) == bytes);
  BOOST_TEST((read.header.id == sent.header.id && read.header.age == sent.header.age && read.header.is_batch));
  BOOST_TEST((read.number == 10 && read.then_prepare && !read.durable && read.participants == sent.participants));
  BOOST_TEST((read.calls[0].guests.at(0).copy == "copy" && read.calls[1].spec == &kReadDigest));
  BOOST_TEST((read.flags() & (kWrite | kBlocking)) == uint32_t{kWrite}, "no call blocks");
  for (size_t size = 0; size < bytes.size(); ++size) BOOST_TEST(!request_in(bytes.substr(0, size)));
  BOOST_TEST(!request_in('\x7f' + bytes.substr(1)), "an unknown kind");
}

BOOST_AUTO_TEST_CASE(a_participant_takes_only_calls_that_it_can_run) {
  const auto is_taken = [](const CommandSpec& spec, const std::vector<std::string_view>& words, Database database = 0) {
    BranchRequest request;
    request.calls.push_back(call_of(spec, words, database));
    return request_in(bytes_of(request)).has_value();
  };
  BOOST_TEST(is_taken(*find_command("publish"), {"publish", "channel", "message"}));
  BOOST_TEST(is_taken(command_by_full_name("object|encoding"), {"object", "encoding", "key"}));
  BOOST_TEST(is_taken(kLockKeys, {kLockKeys.name, "client"}, kSessionDatabase));
  BOOST_TEST(!is_taken(*find_command("get"), {"get", "key"}, kSessionDatabase));
  BOOST_TEST(!is_taken(kLockKeys, {kLockKeys.name, "row"}, kSystemDatabase));
  BOOST_TEST(!is_taken(*find_command("get"), {"get"}));
  BOOST_TEST(!is_taken(*find_command("eval"), {"eval", "return 1", "0"}));
  BOOST_TEST(!is_taken(*find_command("multi"), {"multi"}));
}

BOOST_AUTO_TEST_CASE(a_reply_arrives_as_it_was_sent) {
  const BranchReply sent{.status = BranchReply::Status::kPrepared,
                         .writes = true,
                         .time = Hlc{1},
                         .position = {LogId{2}, 3},
                         .error = "error",
                         .results = {{"+OK\r\n", 4}, {"", 5, {"missing"}}}};
  const BranchReply read = BranchReply::decode(sent.encode());
  BOOST_TEST(read.encode() == sent.encode());
  BOOST_TEST((read.status == sent.status && read.time == sent.time && read.position == sent.position));
  BOOST_TEST((read.results.at(0).weight == 4 && read.results.at(1).missing_keys.at(0) == "missing"));
  for (const std::string& malformed :
       {std::string(), std::string("-TRYAGAIN\r\n"), sent.encode() + '\1',
        BranchReply{.status = BranchReply::Status{9}}.encode(), BranchReply{.results = {CallResult()}}.encode()})
    BOOST_TEST((BranchReply::decode(malformed).status == BranchReply::Status::kFailed));
  BOOST_TEST(BranchReply::decode("-TRYAGAIN\r\n").error == "TRYAGAIN");
  BOOST_TEST(BranchReply::decode(sent.encode() + '\1').error == kMalformedReplyError);
}

BOOST_AUTO_TEST_CASE(the_events_of_a_run_arrive_with_their_calls) {
  BranchRequest request{.header = {.is_run = true}};
  for (const CommandSpec* const spec : {&kClaimNewId, &kRememberReply})
    request.calls.push_back(call_of(*spec, {spec->name, "client", "argument"}, kSessionDatabase));
  BOOST_TEST(request_in(bytes_of(request)).value().header.is_run);
  request.calls[1].database = 0;
  BOOST_TEST(!request_in(bytes_of(request)));

  std::vector<Event> events{{EventClass::kList, 3, "rpush", "key"}, {EventClass::kMessage, 0, "", "news", "text"}};
  BranchReply sent{.results = {{"+OK\r\n"}, {.reply = ":1\r\n", .events = take_events(events)}}};
  const BranchReply read = BranchReply::decode(sent.encode());
  BOOST_REQUIRE(events.empty() && read.results.at(0).events.empty());
  BOOST_REQUIRE(decode_events(read.results.at(1).events, events) && events.size() == 2);
  BOOST_TEST((events[0].event_class == EventClass::kList && events[0].database == 3 && events[0].name == "rpush"));
  BOOST_TEST((events[0].key == "key" && events[1].key == "news" && events[1].message == "text"));
  sent.results[1].events.pop_back();
  BOOST_TEST(BranchReply::decode(sent.encode()).error == kMalformedReplyError);
}

BOOST_AUTO_TEST_CASE(a_returned_run_has_the_form_of_a_failure) {
  using Status = BranchReply::Status;
  const std::string bytes =
      BranchReply{.status = Status::kFailed, .error = "ERR the requests cannot run together"}.encode();
  BOOST_TEST(BranchReply{Status::kReturned}.encode() == bytes);
  BOOST_TEST((BranchReply::decode(bytes).status == Status::kReturned));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
