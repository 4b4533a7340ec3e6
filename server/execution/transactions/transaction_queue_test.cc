#include "server/execution/transactions/transaction_queue.h"

#include <boost/test/unit_test.hpp>
#include <iterator>
#include <sstream>

namespace capstan {

BOOST_AUTO_TEST_SUITE(transaction_queue_test)

namespace {

// The keys "b", "c" and "a" lie in the shards 0, 1 and 2. Requests are numbered from 1 by their age.
struct QueueFixture {
  SpanningRequest& add(const std::string& command, int64_t not_before_ms = 0) {
    std::istringstream in(command);
    const std::vector<std::string> owned{std::istream_iterator<std::string>(in), {}};
    const std::vector<std::string_view> words(owned.begin(), owned.end());
    const CommandSpec& spec = *find_command(words[0]);
    auto request = std::make_unique<SpanningRequest>();
    request->task =
        make_task({}, router.route(spec, words, Router::Reach::kStrong)->shard, {}, spec, OwnedArguments(words));
    request->age = {++added};
    request->task->spans = adds_runs;
    if (adds_runs) request->task->payload.emplace<Run>().commands.push_back({&spec, 0, OwnedArguments(words)});
    request->not_before_ms = not_before_ms;
    describe_for_scheduling(*request, router);
    SpanningRequest& result = *request;
    queue.add(std::move(request));
    return result;
  }

  // The batches that start, such as "12 3".
  std::string start(int64_t now_ms = 0, TransactionQueue::Capacity capacity = {9, 9}) {
    std::string text;
    for (TransactionQueue::Batch& batch : queue.take_startable(now_ms, capacity)) {
      if (!text.empty()) text += ' ';
      for (const auto& request : batch.requests) text += std::to_string(request->age.since_us);
      running.push_back(std::move(batch));
    }
    return text;
  }

  // Starts and ends batches until none is left. Returns the waves, such as "12 3; 4".
  std::string drain() {
    std::string waves = start();
    while (!queue.waiting().empty()) {
      for (const TransactionQueue::Batch& batch : std::exchange(running, {}))
        queue.release(batch.number, batch.requests);
      BOOST_REQUIRE(queue.next_start_ms() == 0);
      waves += "; " + start();
      BOOST_REQUIRE(!running.empty());
    }
    return waves;
  }

  const Router router{SlotTable::even(3)};
  TransactionQueue queue;
  std::vector<TransactionQueue::Batch> running;
  int64_t added = 0;
  bool adds_runs = false;
};

}  // namespace

BOOST_AUTO_TEST_CASE(simple_requests_for_the_same_shards_share_a_batch_and_conflicts_wait) {
  const std::pair<std::vector<const char*>, const char*> cases[] = {
      {{"del a b", "del b a", "mset {a}1 x {b}1 x"}, "123"},
      {{"del a b", "del {a}1 c"}, "1 2"},
      {{"del a b", "del a c"}, "1; 2"},
      {{"mget a b", "mget a c", "mget b a"}, "13 2"},
      {{"mget a b", "del a b"}, "1; 2"},
      {{"rename a b", "rename {a}1 {b}1", "rename a b"}, "1 2; 3"},
      {{"del a b", "rename a c", "del a b"}, "1; 2; 3"},  // the third does not overtake the second
      {{"mget a b", "del a c", "mget a b"}, "1; 2; 3"},
      // A script joins only a batch of scripts that it would have to wait for.
      {{"eval s 2 a b", "eval s 2 {a}1 {b}1", "eval s 3 a b c", "eval s 2 {a}1 {b}2"}, "13 24"},
      {{"eval s 2 a b", "eval s 2 {a}1 {b}1", "eval s 2 a {b}1", "eval s 2 a b"}, "1 2; 34"},
      {{"eval s 2 a b", "del a b", "eval s 2 a b"}, "1; 2; 3"}};
  for (const auto& [commands, waves] : cases) {
    QueueFixture fixture;
    for (const char* const command : commands) fixture.add(command);
    BOOST_TEST(fixture.drain() == waves);
  }
}

BOOST_FIXTURE_TEST_CASE(a_batch_has_limited_bytes, QueueFixture) {
  for (int i = 0; i < 3; ++i) add("del a b").weight = 400'000;
  BOOST_TEST(drain() == "12; 3");
}

BOOST_FIXTURE_TEST_CASE(a_request_with_an_id_runs_alone, QueueFixture) {
  SpanningRequest& request = add("del a b");
  BOOST_TEST(request.may_batch);
  request.task->consistency.id = RequestId{"client", 1};
  describe_for_scheduling(request, router);
  BOOST_TEST(!request.may_batch);
}

BOOST_FIXTURE_TEST_CASE(a_retry_waits_for_its_time_and_keeps_its_place, QueueFixture) {
  add("rename a b", 5);
  BOOST_TEST((start(4).empty() && queue.next_start_ms() == 5));
  auto taken = queue.take_if([](const SpanningRequest&) { return true; });
  add("rename a b");
  queue.add(std::move(taken.at(0)));
  BOOST_TEST(start(5) == "1");
  BOOST_TEST(queue.next_start_ms() == INT64_MAX);
}

BOOST_FIXTURE_TEST_CASE(capacity_limits_transactions_and_scripts, QueueFixture) {
  for (const char* const command : {"eval s 2 {a}1 {b}1", "eval s 2 {a}2 {b}2", "del a b", "del c {a}3", "del a b"})
    add(command);
  BOOST_TEST(start(0, {.transactions = 2, .scripts = 1}) == "1 35");
  BOOST_TEST(start() == "2 4");
}

BOOST_FIXTURE_TEST_CASE(runs_that_write_wait_for_the_previous_batch_but_not_for_long, QueueFixture) {
  constexpr TransactionQueue::Capacity kCapacity{9, 9, 5};
  adds_runs = true;
  add("del {a}1 {b}1");
  BOOST_TEST(start(100, kCapacity) == "1");
  for (const char* const command : {"del {a}2 {b}2", "mget a b", "del {a}4 {b}4"}) add(command);
  BOOST_TEST(start(101, kCapacity) == "3");
  queue.release(running[0].number, running[0].requests);
  BOOST_TEST(start(102, kCapacity) == "24");
  add("del {a}5 {b}5");
  BOOST_TEST((start(106, kCapacity).empty() && queue.next_start_ms() == 107));
  BOOST_TEST(start(107, kCapacity) == "5");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
