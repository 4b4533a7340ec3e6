// The Pipeline alone, against the promises of docs/reference/ordering.md, "Order within a connection". It may cause
// a needless wait, but never omits one.
#include "server/client/pipeline/pipeline.h"

#include <boost/test/unit_test.hpp>
#include <deque>
#include <string>
#include <vector>

#include "base/random.h"
#include "base/random_testing.h"
#include "server/client/pipeline/key_order.h"
#include "server/shard/transactions/transaction_mutant.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(pipeline_test)

namespace {

using Stage = RequestStep::Stage;

// kMset writes its key and the next one, which is in another shard.
enum class Kind : uint8_t { kRead, kWrite, kWriteAndPublish, kScript, kMset, kPublish, kDbsize, kScan, kInfo };
enum class Option : uint8_t { kNone, kMaxAge, kSession };

struct Sent {
  Kind kind = Kind::kRead;
  Level level = Level::kStrong;
  uint32_t key = 0;
  Option option = Option::kNone;
  Stage stage = Stage::kQueued;
  bool has_failed = false;

  bool has_key() const { return kind < Kind::kPublish; }
  bool writes() const { return has_key() && kind != Kind::kRead; }
  bool publishes() const { return kind == Kind::kWriteAndPublish || kind == Kind::kPublish; }
  bool is_strong() const { return level == Level::kStrong; }
  bool has_one_shard() const { return kind < Kind::kMset; }
  bool uses(uint32_t other) const { return has_key() && (other == key || (kind == Kind::kMset && other == key + 1)); }
  uint32_t shard() const { return key % 3; }

  RequestStep step() const {
    const uint32_t elsewhere = kind == Kind::kPublish ? RequestStep::kChannels
                               : kind == Kind::kInfo  ? RequestStep::kServer
                                                      : RequestStep::kSeveralShards;
    return {.target = has_one_shard() ? shard() : elsewhere,
            .level = level,
            .has_effect = writes() || publishes() || kind == Kind::kInfo,
            .has_script = kind == Kind::kScript,
            .publishes = publishes(),
            .spans = kind == Kind::kMset,
            .scans = kind == Kind::kScan,
            .needs_recency = option != Option::kNone};
  }
  std::string describe() const {
    constexpr const char* kNames[] = {"GET",  "SET", "SET and PUBLISH", "EVAL", "MSET", "PUBLISH", "DBSIZE",
                                      "SCAN", "INFO"};
    return std::string(level_name(level)) + ' ' + kNames[static_cast<size_t>(kind)] + ' ' + std::to_string(key) +
           " with option " + std::to_string(static_cast<int>(option)) + " in stage " +
           std::to_string(static_cast<int>(stage));
  }
};

// The manual's tables: whether `earlier` has to take effect first.
bool order_matters(const Sent& earlier, const Sent& later, OrderRules rules) {
  using enum PipelineOrder;
  const bool has_session = earlier.option == Option::kSession || later.option == Option::kSession;
  const PipelineOrder order = rules.order == kKey && has_session ? kConnection : rules.order;
  if (later.kind == Kind::kPublish || later.kind == Kind::kInfo) return true;
  if (earlier.kind == Kind::kPublish) return later.writes() && order != kKey;
  if (!earlier.writes() && !later.writes()) return false;
  if (rules.has_levels && later.step().is_plain_local_read() && earlier.is_strong()) return false;
  const bool share_a_shard = !earlier.has_one_shard() || !later.has_one_shard() || earlier.shard() == later.shard();
  if (order == kKey && earlier.is_strong() == later.is_strong()) return later.is_strong() || share_a_shard;
  if (order == kKey) {
    const bool share_a_key =
        earlier.has_key() && later.has_key() && (earlier.uses(later.key) || later.uses(earlier.key));
    return share_a_key || (earlier.is_strong() && later.writes());
  }
  if ((earlier.publishes() && later.writes()) || later.publishes()) return true;
  if (order == kShard) return share_a_shard;
  if (!later.writes())
    return share_a_shard || earlier.kind == Kind::kScript || (earlier.is_strong() && later.is_strong());
  const bool may_notify = rules.notifies || earlier.kind == Kind::kScript || later.kind == Kind::kScript;
  return share_a_shard || order == kConnection || earlier.is_strong() || later.is_strong() || may_notify;
}

// Whether the shards or the channels keep the order of two requests that have both started alone.
bool path_keeps_order(const Sent& earlier, const Sent& later, OrderRules rules) {
  if (earlier.stage != Stage::kStarted || later.stage != Stage::kStarted) return false;
  if (earlier.kind == Kind::kPublish || later.kind == Kind::kPublish) return earlier.kind == later.kind;
  const bool by_key = rules.order == PipelineOrder::kKey;
  if (by_key ? earlier.is_strong() != later.is_strong() : earlier.publishes() && later.writes()) return false;
  if (earlier.has_one_shard() && later.has_one_shard()) return earlier.shard() == later.shard();
  // DBSIZE goes to all shards at once.
  return (earlier.has_one_shard() && later.kind == Kind::kDbsize) ||
         (earlier.kind == Kind::kDbsize && later.has_one_shard());
}

// A connection whose requests are answered in any order.
class TestConnection final : Pipeline::Host {
 public:
  explicit TestConnection(OrderRules rules, uint64_t seed = 0) : rules_(rules), random_(seed), is_random_(seed != 0) {}

  // Returns whether the request has started.
  bool send(const Sent& request) {
    RequestStep step;
    Pipeline::Verdict verdict = admit(request, step);
    for (; verdict != Pipeline::Verdict::kStart && verdict != Pipeline::Verdict::kQueue; verdict = admit(request, step))
      make_event();
    const uint64_t place = sent.size();
    sent.push_back(request);
    if (verdict == Pipeline::Verdict::kStart) check_start(place, Stage::kStarted);
    if (request.kind == Kind::kInfo) {
      sent[place].stage = Stage::kAnswered;
      return true;
    }
    pipeline_.add(step, place);
    if (rules_.order == PipelineOrder::kKey && step.uses_shards()) keys_.record(step);
    if (verdict == Pipeline::Verdict::kQueue) pipeline_.enqueue(place).may_join = request.is_strong();
    if (!sometimes(0.7)) advance();
    return sent[place].stage != Stage::kQueued;
  }
  void answer(uint64_t place, bool has_failed = false) {
    sent[place].stage = Stage::kAnswered;
    sent[place].has_failed = has_failed;
    pipeline_.note_reply(place, has_failed);
  }
  void send_replies() {
    while (first_ < sent.size() && sent[first_].stage == Stage::kAnswered) ++first_;
    pipeline_.note_sending(first_);
    advance();
  }
  void make_event() {
    if (++events_ > 100 * sent.size()) BOOST_FAIL("no progress: " << sent.at(first_).describe());
    const uint64_t place = first_ + (sometimes(0.5) ? 0 : random_.below(unanswered() + 1));
    if (place < sent.size() && sent[place].stage == Stage::kStarted) answer(place, sometimes(0.03));
    if (!runs_.empty() && sometimes(0.5)) advance_run();
    sometimes(0.7) ? send_replies() : advance();
  }
  size_t unanswered() const { return sent.size() - first_; }

  std::vector<Sent> sent;  // by place
  std::string violation;
  size_t returned_runs = 0;

 private:
  bool sometimes(double chance) { return is_random_ && random_.chance(chance); }
  void advance() {
    if (pipeline_.has_queue()) pipeline_.advance();
  }
  Pipeline::Verdict admit(const Sent& request, RequestStep& step) {
    step = request.step();
    if (rules_.order == PipelineOrder::kKey) describe_keys(request, step);
    if (!pipeline_.may_wait(step)) return Pipeline::Verdict::kStart;
    const Queueing queueing = request.is_strong() ? Queueing::kInRun : Queueing::kAlone;
    return pipeline_.admit(step, [&] { return request.kind == Kind::kInfo ? Queueing::kNo : queueing; });
  }
  void describe_keys(const Sent& request, RequestStep& step) {
    if (step.is_publication()) step.follows_until = 0;
    if (!step.uses_shards()) return;
    const std::string keys[] = {std::to_string(request.key), std::to_string(request.key + 1)};
    const std::string_view words[] = {request.writes()    ? "del"
                                      : request.has_key() ? "get"
                                                          : "dbsize",
                                      keys[0], keys[1]};
    keys_.begin(step, sent.size(), first_);
    keys_.add_command(*find_command(words[0]), std::span(words).first(request.has_one_shard() ? 2
                                                                      : request.has_key()     ? 3
                                                                                              : 1));
    if (request.option != Option::kSession) step.follows_until = keys_.follows_until();
  }
  // The latest run is decided or returns, or the oldest one is answered.
  void advance_run() {
    if (std::exchange(has_undecided_run_, false)) {
      if (sometimes(0.7)) return pipeline_.note_decision(runs_.back().back().step.place);
      for (const Pipeline::Request& request : runs_.back()) sent[request.step.place].stage = Stage::kQueued;
      pipeline_.note_return(std::move(runs_.back()), false);
      ++returned_runs;
      return runs_.pop_back();
    }
    pipeline_.note_run_end(runs_.front().back().step.place, 0);
    for (const Pipeline::Request& request : runs_.front()) answer(request.step.place);
    runs_.pop_front();
  }
  void check_start(uint64_t place, Stage stage) {
    Sent& later = sent[place];
    if (std::exchange(later.stage, stage) != Stage::kQueued) violation = "a request starts twice";
    for (const Sent& earlier : std::span(sent).subspan(first_, place - first_)) {
      if (earlier.has_failed && earlier.is_strong() && earlier.writes() && later.writes())
        violation = "a write passes an error";
      if (earlier.stage == Stage::kAnswered || (earlier.stage == Stage::kInRun && stage == Stage::kInRun)) continue;
      if (order_matters(earlier, later, rules_) && !path_keeps_order(earlier, later, rules_))
        violation = later.describe() + " passes " + earlier.describe();
    }
  }

  OrderRules rules() const override { return rules_; }
  Readiness prepare(Pipeline::Request& /*request*/) override {
    return sometimes(0.01) ? Readiness::kPostponed : sometimes(0.001) ? Readiness::kRefused : Readiness::kReady;
  }
  void refuse(Pipeline::Request request) override { answer(request.step.place, true); }
  bool is_too_late(const Pipeline::Request& /*request*/) const override { return false; }
  void start(Pipeline::Request request) override {
    check_start(request.step.place, Stage::kStarted);
    if (sometimes(0.2)) answer(request.step.place);
  }
  bool send_errors_before(const RequestStep& /*write*/) override { return true; }
  bool forms_runs() const override { return is_random_; }
  size_t count_fitting(std::span<Pipeline::Request* const> requests, size_t /*max_commands*/) const override {
    return std::min<size_t>(requests.size(), 14);
  }
  void start_run(std::vector<Pipeline::Request> requests) override {
    if (std::exchange(has_undecided_run_, true)) violation = "a run passes an undecided one";
    for (const Pipeline::Request& request : requests) check_start(request.step.place, Stage::kInRun);
    runs_.push_back(std::move(requests));
  }

  const OrderRules rules_;
  Random random_;
  const bool is_random_;
  Pipeline pipeline_{*this};
  KeyOrder keys_;
  uint64_t first_ = 0;  // the replies before it have been sent
  std::deque<std::vector<Pipeline::Request>> runs_;
  bool has_undecided_run_ = false;
  size_t events_ = 0;
};

// It has phases with few weak requests, so that runs form, and with many keys, so that KeyOrder forgets some.
Sent random_request(Random& random, uint32_t number) {
  const bool is_mixed = number / 100 % 2 == 0;
  Sent request{static_cast<Kind>(random.below(random.chance(0.6) ? 2 : is_mixed ? 9 : 8))};
  request.key = static_cast<uint32_t>((number + random.below(8)) % (number < 600 ? 4 : 1000));
  if (!request.step().uses_shards()) return request;
  if (request.kind != Kind::kMset && random.chance(is_mixed ? 1 : 0.05))
    request.level = static_cast<Level>(random.below(3));
  if (random.chance(0.3)) request.option = random.chance(0.7) ? Option::kMaxAge : Option::kSession;
  return request;
}

// Returns the first violation in any order, with and without notifications, in a cluster and on a single node.
std::string find_violation(uint64_t seed) {
  Random random(seed);
  size_t returned_runs = 0;
  for (unsigned bits = 0; bits < 32; ++bits) {
    const OrderRules rules{static_cast<PipelineOrder>(bits % 4), (bits & 4) != 0, (bits & 8) == 0, (bits & 16) == 0};
    if (rules.has_levels ? !rules.waits_cost_commits : rules.order == PipelineOrder::kKey) continue;
    TestConnection connection(rules, random.next() | 1);
    for (uint32_t i = 0; i < 1500 && connection.violation.empty(); ++i) {
      connection.send(random_request(random, i));
      for (const uint64_t left = random.below(i % 400 < 100 ? 8 : 200); connection.unanswered() > left;)
        connection.make_event();
    }
    while (connection.violation.empty() && connection.unanswered() > 0) connection.make_event();
    if (!connection.violation.empty()) return "rules " + std::to_string(bits) + ": " + connection.violation;
    returned_runs += connection.returned_runs;
  }
  BOOST_TEST(returned_runs > 50U);
  return {};
}

constexpr OrderRules kByKey{PipelineOrder::kKey, false, true, true};

}  // namespace

BOOST_AUTO_TEST_CASE(no_request_passes_one_that_it_must_follow) {
  with_new_seeds({.sanitized = 1, .usual = 5}, [](uint64_t seed) {
    const std::string violation = find_violation(seed);
    BOOST_TEST(violation.empty(), "seed " << seed << ", " << violation);
  });
}

BOOST_AUTO_TEST_CASE(the_mutants_of_the_order_are_caught) {
  using enum TransactionMutant;
  for (const TransactionMutant mutant : {kReadsPassWrites, kRunsOverlap, kPassesQueuedRequests, kMessagesPassWrites,
                                         kWeakWritesPassStrong, kIgnoresKeys, kWritesPassErrors}) {
    const ActiveMutant switched_on(mutant);
    BOOST_TEST(!find_violation(1).empty(), "mutant " << static_cast<int>(mutant));
  }
}

BOOST_AUTO_TEST_CASE(the_order_key_lets_requests_on_other_keys_start) {
  TestConnection connection(kByKey);
  BOOST_TEST(connection.send({Kind::kWrite, Level::kStrong, 0}));
  BOOST_TEST(!connection.send({Kind::kWrite, Level::kLocal, 1}));
  BOOST_TEST(!connection.send({Kind::kPublish}));
  BOOST_TEST(connection.send({Kind::kWrite, Level::kStrong, 3}));
  BOOST_TEST(connection.send({Kind::kRead, Level::kLocal, 5}));
  BOOST_TEST(!connection.send({Kind::kRead, Level::kStrong, 1}));
}

BOOST_AUTO_TEST_CASE(the_order_key_lets_a_read_without_keys_pass_weak_writes) {
  TestConnection connection(kByKey);
  BOOST_TEST(connection.send({Kind::kWrite, Level::kLocal, 1}));
  BOOST_TEST(connection.send({Kind::kDbsize}));
  BOOST_TEST(!connection.send({Kind::kWrite, Level::kLocal, 1}));
}

BOOST_AUTO_TEST_CASE(a_run_that_returns_is_tried_again_in_halves) {
  RunSize size;
  for (const size_t half : {128, 64, 32, 16, 12}) {
    BOOST_TEST(size.note_return(size.max_requests()));
    BOOST_TEST(size.max_requests() == half);
  }
  BOOST_TEST(!size.note_return(12), "the requests of a small run go alone");
  for (const size_t doubled : {12, 24, 48, 96, 192, 256, 256}) {
    BOOST_TEST(size.max_requests() == doubled);
    size.note_commit(1);
  }
}

BOOST_AUTO_TEST_CASE(runs_are_larger_while_commits_are_slow) {
  RunSize size;
  for (const size_t larger : {512, 1024, 1024}) {
    size.note_commit(6000);
    BOOST_TEST(size.max_requests() == larger);
  }
  size.note_commit(1);
  BOOST_TEST(size.max_requests() == 256U);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
