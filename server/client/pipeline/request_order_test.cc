// EffectOrder and KeyOrder keep summaries. They may cause a needless wait, but never omit one that the rules between
// two requests demand (docs/consistency.md, "Order within a connection").
#include "server/execution/request_order.h"

#include <boost/test/unit_test.hpp>
#include <string>
#include <vector>

#include "base/random.h"
#include "server/client/pipeline/key_order.h"
#include "server/client/pipeline/run_policy.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(request_order_test)

namespace {

using Step = EffectOrder::Step;

struct Request {
  enum class Kind : uint8_t { kRead, kWrite, kWriteAndPublish, kPublish, kDbsize };

  Kind kind = Kind::kRead;
  Level level = Level::kStrong;
  uint32_t key = 0;
  bool has_max_age = false;
  Step step = {};
  bool has_started = false;
  bool is_answered = false;

  bool has_key() const { return kind < Kind::kPublish; }
  bool writes() const { return kind == Kind::kWrite || kind == Kind::kWriteAndPublish; }
  bool publishes() const { return kind == Kind::kWriteAndPublish || kind == Kind::kPublish; }
  bool is_strong() const { return level == Level::kStrong; }
  uint32_t shard() const { return key % 3; }
};
using Kind = Request::Kind;

Request with_step(Request request) {
  request.step = {.target = request.has_key()                ? request.shard()
                            : request.kind == Kind::kPublish ? EffectOrder::kChannels
                                                             : EffectOrder::kSeveralShards,
                  .level = request.level,
                  .has_effect = request.writes() || request.publishes(),
                  .publishes = request.publishes(),
                  .needs_recency = request.has_max_age};
  return request;
}

// Whether `later` must wait at its connection. A shard keeps the order of the requests that have started in it, and so
// do the channels.
bool must_follow_in(PipelineOrder order, const Request& earlier, const Request& later) {
  if (later.kind == Kind::kPublish) return earlier.kind != Kind::kPublish || !earlier.has_started;
  if (earlier.kind == Kind::kPublish) return later.writes() && order != PipelineOrder::kKey;
  const bool has_keys = earlier.has_key() && later.has_key();
  const bool share_a_shard = !has_keys || earlier.shard() == later.shard();
  const bool is_on_path = earlier.has_started && (has_keys ? share_a_shard : !later.writes());
  if (!earlier.writes() && !later.writes()) return false;
  if (later.level == Level::kLocal && !later.writes() && !later.has_max_age && earlier.is_strong()) return false;
  if (order == PipelineOrder::kKey) {
    const bool share_a_key = has_keys && earlier.key == later.key;
    if (earlier.is_strong() != later.is_strong()) return share_a_key || (earlier.is_strong() && later.writes());
    return later.is_strong() ? !is_on_path : share_a_shard && !earlier.has_started;
  }
  if (earlier.publishes() && later.writes()) return true;
  if (is_on_path) return false;
  if (share_a_shard && !earlier.has_started) return true;
  if (later.publishes()) return true;
  if (order == PipelineOrder::kShard) return false;
  if (!later.writes()) return earlier.is_strong() && later.is_strong();
  return order == PipelineOrder::kConnection || earlier.is_strong() || later.is_strong();
}

void describe_keys(KeyOrder& keys, Request& request, uint64_t place, uint64_t first_place) {
  if (request.kind == Kind::kPublish) {
    request.step.follows_until = 0;
    return;
  }
  const std::string key = std::to_string(request.key);
  const std::string_view words[] = {request.writes() ? "incr" : request.has_key() ? "get" : "dbsize", key};
  keys.begin(request.step, place, first_place);
  keys.add_command(*find_command(words[0]), std::span(words).first(request.has_key() ? 2 : 1));
  request.step.follows_until = keys.follows_until();
  keys.record(request.step);
}

// As the Pipeline does, it starts each request that need not wait. The requests are answered in any order.
class Connection {
 public:
  explicit Connection(PipelineOrder order) : order_(order) {}

  // Returns whether the request has started.
  bool send(const Request& request) {
    requests_.push_back(with_step(request));
    if (order_ == PipelineOrder::kKey) describe_keys(keys_, requests_.back(), requests_.size() - 1, first_place_);
    visit();
    return requests_.back().has_started;
  }
  void answer_any(Random& random) {
    if (unanswered() == 0) return;
    Request& request = requests_[first_place_ + (random.chance(0.5) ? 0 : random.below(unanswered()))];
    request.is_answered = request.has_started;
    while (unanswered() > 0 && requests_[first_place_].is_answered) ++first_place_;
    visit();
  }
  size_t unanswered() const { return requests_.size() - first_place_; }

 private:
  void visit() {
    EffectOrder earlier;
    for (size_t place = first_place_; place < requests_.size(); ++place) {
      Request& request = requests_[place];
      if (request.is_answered) continue;
      if (!request.has_started && !earlier.must_wait(request.step, {order_, false, true})) start(place);
      request.has_started ? earlier.add_started(request.step, place, false)
                          : earlier.add_queued(request.step, place, false);
    }
    if (unanswered() > 0 && !requests_[first_place_].has_started) BOOST_FAIL("the first request waits");
  }
  void start(size_t place) {
    for (size_t before = first_place_; before < place; ++before) {
      if (!requests_[before].is_answered && must_follow_in(order_, requests_[before], requests_[place]))
        BOOST_FAIL("order " << static_cast<int>(order_) << ": " << describe(place) << " passes " << describe(before));
    }
    requests_[place].has_started = true;
  }
  std::string describe(size_t place) const {
    constexpr const char* kNames[] = {"read", "write", "write and PUBLISH", "PUBLISH", "DBSIZE"};
    const Request& request = requests_[place];
    return std::string(level_name(request.level)) + ' ' + kNames[static_cast<size_t>(request.kind)] + " of key " +
           std::to_string(request.key) + (request.has_started ? ", which has started" : "");
  }

  const PipelineOrder order_;
  KeyOrder keys_;
  std::vector<Request> requests_;  // by place
  size_t first_place_ = 0;
};

}  // namespace

BOOST_AUTO_TEST_CASE(no_request_passes_one_that_it_must_follow) {
  using enum PipelineOrder;
  constexpr Kind kKinds[] = {Kind::kRead,  Kind::kRead,  Kind::kRead,    Kind::kWrite,           Kind::kWrite,
                             Kind::kWrite, Kind::kWrite, Kind::kPublish, Kind::kWriteAndPublish, Kind::kDbsize};
  Random random(1);
  for (const PipelineOrder order : {kKey, kConnection, kStrong, kShard}) {
    // Many keys make KeyOrder forget those that have been answered.
    for (const uint64_t keys : {4, 1000}) {
      Connection connection(order);
      for (uint32_t i = 0; i < 2000; ++i) {
        Request request{kKinds[random.below(std::size(kKinds))]};
        if (request.has_key() || order == kKey) request.level = static_cast<Level>(random.below(3));
        request.key = static_cast<uint32_t>((i + random.below(8)) % keys);
        request.has_max_age = random.chance(0.3);
        connection.send(request);
        for (const uint64_t left = random.below(8); connection.unanswered() > left;) connection.answer_any(random);
      }
    }
  }
}

BOOST_AUTO_TEST_CASE(the_order_key_lets_requests_on_other_keys_start) {
  Connection connection(PipelineOrder::kKey);
  BOOST_TEST(connection.send({Kind::kWrite, Level::kStrong, 0}));
  BOOST_TEST(!connection.send({Kind::kWrite, Level::kLocal, 1}));
  BOOST_TEST(!connection.send({Kind::kPublish}));
  BOOST_TEST(connection.send({Kind::kWrite, Level::kStrong, 3}));
  BOOST_TEST(connection.send({Kind::kRead, Level::kLocal, 5}));
  BOOST_TEST(!connection.send({Kind::kRead, Level::kStrong, 1}));
}

BOOST_AUTO_TEST_CASE(the_order_key_lets_a_read_without_keys_pass_weak_writes) {
  Connection connection(PipelineOrder::kKey);
  BOOST_TEST(connection.send({Kind::kWrite, Level::kLocal, 1}));
  BOOST_TEST(connection.send({Kind::kDbsize}));
  BOOST_TEST(!connection.send({Kind::kWrite, Level::kLocal, 1}));
}

BOOST_AUTO_TEST_CASE(a_run_that_returns_is_tried_again_in_halves) {
  RunPolicy policy;
  for (const size_t half : {128, 64, 32, 16, 12}) {
    BOOST_TEST(policy.note_return(policy.max_requests(0), 1, 0));
    BOOST_TEST(policy.max_requests(0) == half);
  }
  BOOST_TEST(!policy.note_return(12, 1, 0), "the requests of a small run go alone");
  for (const size_t doubled : {12, 24, 48, 96, 192, 256, 256}) {
    BOOST_TEST(policy.max_requests(0) == doubled);
    policy.note_success();
  }
}

BOOST_AUTO_TEST_CASE(small_runs_that_keep_returning_cause_growing_pauses) {
  RunPolicy policy;
  int64_t now_ms = 0;
  for (const int64_t pause_ms : {0, 30, 70, 150, 310, 310}) {
    BOOST_TEST(!policy.note_return(10, 9, now_ms));
    now_ms += pause_ms;
    BOOST_TEST((pause_ms == 0 || policy.max_requests(now_ms - 1) == 0));
    BOOST_TEST(policy.max_requests(now_ms) > 0U);
  }
}

BOOST_AUTO_TEST_CASE(a_second_slow_return_causes_a_pause_of_at_most_five_seconds) {
  RunPolicy policy;
  BOOST_TEST(policy.note_return(256, 9000, 0));
  BOOST_TEST(!policy.note_return(128, 9000, 0));
  BOOST_TEST(policy.max_requests(4999) == 0U);
  BOOST_TEST(policy.max_requests(5000) == RunPolicy::kMaxCommands);
  policy.note_success();
  BOOST_TEST(policy.note_return(256, 9000, 5000));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
