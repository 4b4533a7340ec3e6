#include "server/execution/transactions/coordinator.h"

#include <boost/test/unit_test.hpp>

namespace capstan {

BOOST_AUTO_TEST_SUITE(coordinator_test)

namespace {

using Answer = BranchReply::Status;
using Ending = Coordinator::Ending;

// Shard 0 is the home. Letter i of `uses` says whether shard i is read or written.
class Attempt {
 public:
  Attempt(std::string uses, bool last, bool has_write_quorum = false)
      : coordinator({}, has_write_quorum), uses_(std::move(uses)) {
    for (ShardId shard = 0; shard < uses_.size(); ++shard)
      coordinator.add_call(shard, {.spec = find_command(uses_[shard] == 'w' ? "set" : "get")});
    coordinator.send_calls(last, false);
  }

  // The requests since the last call, such as "calls 0, calls+prepare 1".
  std::string sent() {
    constexpr const char* kKinds[] = {"calls", "prepare", "decide", "commit", "abort"};
    std::string text;
    messages = coordinator.take_messages();
    for (const auto& [shard, request, is_awaited] : messages) {
      text.append(text.empty() ? "" : ", ").append(kKinds[static_cast<size_t>(request.kind)]);
      text.append(request.then_prepare ? "+prepare " : " ").append(std::to_string(shard));
    }
    return text;
  }

  // Answers those requests as healthy shards do, with the time 10 * (shard + 1), and commits after the calls.
  void answer() {
    for (const auto& [shard, request, is_awaited] : messages) {
      const bool writes = uses_[shard] == 'w';
      const bool prepares = writes && (request.then_prepare || request.kind == BranchRequest::Kind::kPrepare);
      const Answer status = prepares ? Answer::kPrepared : request.calls.empty() ? Answer::kCommitted : Answer::kOpen;
      BranchReply reply{status, writes, Hlc{uint64_t{10} * (shard + 1)}, {LogId{1}, 7}};
      if (request.kind == BranchRequest::Kind::kDecide) reply.time = Hlc{request.commit_time.value + 100};
      reply.results.resize(request.calls.size(), {"+OK\r\n"});
      coordinator.on_reply(shard, BranchReply::decode(reply.encode()));
    }
    if (coordinator.phase() == Coordinator::Phase::kExecuting) coordinator.commit(uses_[0] == 'w');
  }

  // Returns the requests of all rounds until that phase.
  std::string run_until(Coordinator::Phase phase) {
    std::string rounds = sent();
    while (coordinator.phase() < phase) {
      answer();
      if (const std::string round = sent(); !round.empty()) rounds += "; " + round;
    }
    return rounds;
  }

  Coordinator coordinator;
  std::vector<Coordinator::Message> messages;

 private:
  std::string uses_;
};

}  // namespace

BOOST_AUTO_TEST_CASE(a_transaction_runs_again_under_its_locks_unless_a_branch_has_prepared) {
  for (const bool prepares : {false, true}) {
    Attempt attempt("ww", prepares);
    Coordinator& coordinator = attempt.coordinator;
    attempt.sent();
    const auto reply = [](Answer status, TimeWindow window) {
      return BranchReply{.status = status, .writes = true, .results = {{"+OK\r\n"}}, .window = window};
    };
    coordinator.on_reply(0, reply(Answer::kOpen, {10, 20}));
    BOOST_TEST(!coordinator.window().empty());
    coordinator.on_reply(1, reply(prepares ? Answer::kPrepared : Answer::kOpen, {21, 30}));
    BOOST_TEST(coordinator.window().empty());
    BOOST_TEST(coordinator.rerun_at(Hlc::at_ms(21)) == !prepares);
    BOOST_TEST(attempt.sent() == (prepares ? "" : "calls 0, calls 1"));
    for (const Coordinator::Message& message : attempt.messages)
      BOOST_TEST(message.request.header.timestamp.ms() == 21);
  }
}

BOOST_AUTO_TEST_CASE(only_several_writers_need_two_phases) {
  const std::tuple<const char*, bool, const char*> cases[] = {
      {"rr", true, "calls 0, calls 1; prepare 0, prepare 1"},
      {"wr", true, "calls 0, calls 1; prepare 1; decide 0"},
      {"rw", true, "calls 0, calls 1; prepare 0; decide 1"},
      {"ww", true, "calls 0, calls+prepare 1; decide 0; commit 1"},
      {"ww", false, "calls 0, calls 1; prepare 1; decide 0; commit 1"},
      {"rww", false, "calls 0, calls 1, calls 2; prepare 1, prepare 2; decide 0; commit 1, commit 2"},
      {"wwr", true, "calls 0, calls+prepare 1, calls+prepare 2; prepare 2; decide 0; commit 1"}};
  for (const auto& [uses, last, rounds] : cases) {
    Attempt attempt(uses, last);
    BOOST_TEST(attempt.run_until(Coordinator::Phase::kDone) == rounds);
    BOOST_TEST((attempt.coordinator.ending() == Ending::kCommitted));
    BOOST_TEST(attempt.coordinator.may_forget_decision() == (std::string(rounds).find("commit") != std::string::npos));
    BOOST_TEST(attempt.coordinator.positions().size() == std::string(uses).size());
  }
}

BOOST_AUTO_TEST_CASE(the_decision_follows_every_prepare_and_gives_the_commits_their_time) {
  Attempt attempt("www", true);
  attempt.run_until(Coordinator::Phase::kDeciding);
  BOOST_TEST((attempt.messages.at(0).request.commit_time == Hlc{31}));
  BOOST_TEST((attempt.messages[0].request.participants == std::vector<ShardId>{1, 2}));
  attempt.answer();
  BOOST_TEST(attempt.sent() == "commit 1, commit 2");
  for (const auto& message : attempt.messages) BOOST_TEST((message.request.commit_time == Hlc{131}));
  BOOST_TEST(!attempt.coordinator.may_forget_decision());
}

BOOST_AUTO_TEST_CASE(a_failure_aborts_only_while_there_can_be_no_decision) {
  using enum Coordinator::Phase;
  const std::string gone = BranchReply{Answer::kAborted}.encode();
  const std::string failed = BranchReply{.status = Answer::kFailed, .error = "OOM"}.encode();
  const std::tuple<Coordinator::Phase, std::string, Ending, const char*> cases[] = {
      {kExecuting, gone, Ending::kRetry, "abort 1"},
      {kExecuting, failed, Ending::kFailed, "abort 0, abort 1"},
      {kExecuting, BranchReply{Answer::kReturned}.encode(), Ending::kFailed, "abort 0, abort 1"},
      {kExecuting, BranchReply{Answer::kOpen}.encode(), Ending::kRetry, "abort 0, abort 1"},  // without its result
      {kPreparing, gone, Ending::kRetry, "abort 0"},
      {kPreparing, "-UNCERTAIN\r\n", Ending::kRetry, "abort 0, abort 1"},
      {kPreparing, "-CLUSTERDOWN\r\n", Ending::kFailed, "abort 0, abort 1"},
      {kDeciding, gone, Ending::kRetry, "abort 1"},
      {kDeciding, "-TRYAGAIN\r\n", Ending::kRetry, "abort 0, abort 1"},
      {kDeciding, "-UNCERTAIN\r\n", Ending::kUncertain, ""},
      {kDeciding, "malformed", Ending::kUncertain, ""},
      {kCommitting, "-CLUSTERDOWN\r\n", Ending::kUncertain, ""},
      {kCommitting, failed, Ending::kUncertain, ""}};
  for (const auto& [phase, reply, ending, aborts] : cases) {
    BOOST_TEST_CONTEXT("phase " << static_cast<int>(phase) << ", reply " << reply) {
      Attempt attempt("ww", false);
      attempt.run_until(phase);
      attempt.coordinator.on_reply(attempt.messages.at(0).shard, BranchReply::decode(reply));
      BOOST_TEST((attempt.coordinator.phase() == kDone && attempt.coordinator.ending() == ending));
      BOOST_TEST(attempt.sent() == aborts);
      BOOST_TEST(!attempt.coordinator.may_forget_decision());
    }
  }
}

BOOST_AUTO_TEST_CASE(an_abort_is_ignored_once_the_decision_is_under_way) {
  Attempt attempt("ww", true);
  attempt.run_until(Coordinator::Phase::kDeciding);
  attempt.coordinator.abort(Ending::kRetry);
  attempt.answer();
  BOOST_TEST(attempt.sent() == "commit 1");
}

BOOST_AUTO_TEST_CASE(events_leave_between_the_commits_and_the_release_of_the_locks) {
  for (const bool has_write_quorum : {false, true}) {
    Attempt attempt("wwr", false, has_write_quorum);
    attempt.coordinator.add_events(0, "events");
    BOOST_TEST(attempt.run_until(Coordinator::Phase::kApplying).ends_with("decide 0; commit 1"));
    BOOST_TEST(attempt.messages.at(0).request.keeps_locks);
    attempt.answer();
    BOOST_TEST((attempt.coordinator.phase() == Coordinator::Phase::kPublishing && attempt.sent().empty()));
    attempt.coordinator.on_published();
    BOOST_TEST(attempt.sent() == "commit 0, commit 1");
    for (const Coordinator::Message& message : attempt.messages)
      BOOST_TEST((!message.request.keeps_locks && message.is_awaited == has_write_quorum));
    BOOST_TEST((attempt.coordinator.phase() == Coordinator::Phase::kDone) == !has_write_quorum);
  }
}

BOOST_AUTO_TEST_CASE(every_writer_waits_for_a_write_quorum) {
  Attempt attempt("wwr", false, true);
  BOOST_TEST(attempt.run_until(Coordinator::Phase::kCommitting).ends_with("decide 0; commit 0, commit 1"));
  attempt.coordinator.on_reply(1, BranchReply::decode("-UNCERTAIN 1 of 2 replicas acknowledged\r\n"));
  attempt.messages.pop_back();
  attempt.answer();
  BOOST_TEST((attempt.coordinator.ending() == Ending::kCommitted));
  BOOST_TEST(attempt.coordinator.error() == "UNCERTAIN 1 of 2 replicas acknowledged");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
