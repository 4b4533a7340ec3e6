// Random transactions on three replicas that exchange records late. Whatever siblings a replica holds, a transaction
// must reply and act as it does on a single node that holds only the resolved values. And it
// must merge with concurrent writes as its commands would, one after the other.
#include <array>
#include <boost/test/unit_test.hpp>
#include <deque>
#include <sstream>

#include "base/random.h"
#include "base/random_testing.h"
#include "server/testing/test_replica.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(conflict_resolver_test)

namespace {

using namespace test_replica;

constexpr std::array<std::string_view, 2> kKeys{"a", "b"};
constexpr LogId kRaftLog{LogId::kAgreedBit | 1};

// K is a key, N a small number and T an expiry time. L is long enough to move a collection into pages.
const std::vector<std::vector<std::string_view>> kFamilies{
    {"SET K N", "SET K N PXAT T", "SET K N KEEPTTL", "GET K", "INCRBY K N", "DECRBY K N", "APPEND K N",
     "SET K N IFEQ N"},
    {"SETBIT K N 1", "SETBIT K N 0", "SETBIT K 70 1", "SETBIT K 70 0", "SETBIT K 200 1", "GET K", "SETRANGE K N N"},
    {"PFADD K N", "PFCOUNT K", "PFMERGE K K"},
    {"HSET K N N", "HSET K L N", "HINCRBY K N N", "HINCRBY K N -3", "HDEL K N", "HMGET K N N", "HSETNX K N N"},
    {"ZADD K N N", "ZADD K N L", "ZADD K GT CH N N", "ZINCRBY K N N", "ZINCRBY K -3 N", "ZRANGE K 0 -1 WITHSCORES",
     "ZRANK K N", "ZPOPMAX K", "ZCOUNT K N N", "ZREM K N", "ZUNIONSTORE K 2 K K"},
    {"RPUSH K N", "LSET K 0 N", "LRANGE K 0 -1", "RPOPLPUSH K K", "LREM K 1 N"},
    {"DEL K", "TYPE K", "PEXPIREAT K T", "PEXPIREAT K T GT", "PERSIST K", "PEXPIRETIME K", "RENAME K K",
     "COPY K K REPLACE"},
};

// F is a fraction and H is a huge integer. Only log R gets values whose sums round or overflow: a writer adds its
// increments to each other first, which may change the last digit.
const std::vector<std::vector<std::string_view>> kMergingFamilies{
    {"SET K N", "INCRBY K N", "INCRBY K N", "INCRBYFLOAT K F", "INCRBYFLOAT K F", "GET K"},
    {"SET K N", "INCRBY K N", "INCRBY K N", "APPEND K N", "SETRANGE K 0 N", "SETRANGE K 5000 N", "GET K"},
    {"SET K -H", "INCRBY K H", "INCRBY K H", "DECRBY K H", "INCRBY K N"},
    {"HSET K f N", "HINCRBY K f N", "HINCRBYFLOAT K f F", "HINCRBYFLOAT K f F", "HDEL K f", "HSET K L N"},
    {"ZADD K N m", "ZINCRBY K N m", "ZINCRBY K F m", "ZADD K INCR F m", "ZREM K m", "ZADD K N L", "ZPOPMIN K"},
    {"SETBIT K N 1", "SETBIT K N 0", "SETBIT K 70 1", "GET K"},
    {"PFADD K N", "PFCOUNT K"},
    {"RPUSH K N", "LSET K 0 N", "RPOPLPUSH K K", "LREM K 1 N"},
};
constexpr size_t kSpliceFamily = 1;

std::vector<std::string> draw_command(Random& random, const std::vector<std::string_view>& family, bool exact = true) {
  std::istringstream pattern{std::string(family[random.below(family.size())])};
  std::vector<std::string> words;
  for (std::string word; pattern >> word; words.push_back(word)) {
    if (word == "K") word = kKeys[random.chance(0.2) ? 1 : 0];
    if (word == "N") word = std::to_string(random.below(4));
    if (word == "T") word = std::to_string(1'000'000 + random.below(3));
    if (word == "F") word = std::array{"0.5", "-1000.25", "0.1", "1000.3", "-1000.3"}[random.below(exact ? 2 : 5)];
    if (word.ends_with('H') && word.size() <= 2) word.replace(word.size() - 1, 1, exact ? "6" : "6000000000000000000");
    if (word == "L") word.assign(100, 'l');
  }
  return words;
}

class History {
 public:
  explicit History(uint64_t seed) : random_(seed) {
    constexpr std::array kPolicies{Policy::kLww,   Policy::kMax,    Policy::kMin,
                                   Policy::kUnion, Policy::kConcat, Policy::kManual};
    rules_.push_back({"*", kPolicies[random_.below(kPolicies.size())]});
    for (const LogId log : {kRaftLog, LogId{2}, LogId{3}}) replicas_.emplace_back(log, &rules_);
  }

  void run() {
    const size_t usual = random_.below(kFamilies.size() - 1);
    const size_t other = random_.chance(0.5) ? usual : random_.below(kFamilies.size());
    for (int step = 0; step < 80; ++step) {
      TestReplica& replica = replicas_[random_.below(replicas_.size())];
      deliver(replica, random_.unit());
      Script script;
      for (uint64_t left = random_.chance(0.6) ? 1 : 4; left > 0; --left) {
        const size_t family = random_.chance(0.7) ? usual : other;
        script.push_back(draw_command(random_, random_.chance(0.2) ? kFamilies.back() : kFamilies[family]));
      }
      BOOST_TEST_CONTEXT("step " << step << ":" << text_of(script)) compare(replica, script);
    }
    for (TestReplica& replica : replicas_) {
      deliver(replica, 1);
      BOOST_REQUIRE(replica.state().keys() == replicas_[0].state().keys());
    }
  }

 private:
  void deliver(TestReplica& replica, double chance) {
    for (const Record& record : records_) {
      const bool committed = !record.dot.log.agreed() || replicas_[0].state().applied().covers(record.dot);
      if ((committed || &replica == &replicas_[0]) && random_.chance(chance)) replica.deliver(record);
    }
  }

  void compare(TestReplica& replica, const Script& script) {
    const Hlc stamp{1 + records_.size() + random_.below(10)};  // skewed
    replica.begin(stamp);
    single_.begin(stamp);
    for (const std::string_view key : kKeys) single_.load(key, replica.read(key));
    const bool comparable = replica.is_comparable();
    const Record& record = replica.begin(stamp);
    const std::string replies = replica.run(script);
    BOOST_REQUIRE(script.size() > 1 || !replies.starts_with("-CONFLICT") || !record.has_effect());
    if (record.has_effect()) {
      Encoder out(encoded_.emplace_back());
      encode_record(record, out);
      Decoder in(encoded_.back());
      replica.write(records_.emplace_back(decode_record(record.dot.log, in).value()));
    }
    if (!comparable) return;
    BOOST_REQUIRE_EQUAL(replies, single_.run(script));
    replica.begin(stamp);
    for (const std::string_view key : kKeys) BOOST_REQUIRE_EQUAL(replica.read(key).text(), single_.read(key).text());
  }

  Random random_;
  ResolveRules rules_;
  std::deque<TestReplica> replicas_;
  TestReplica single_{kRaftLog, nullptr};
  std::deque<std::string> encoded_;
  std::deque<Record> records_;
};

// Three replicas. The records of one step travel together.
class SteppedCluster {
 public:
  SteppedCluster() {
    for (const LogId log : {kRaftLog, LogId{2}, LogId{3}}) replicas_.emplace_back(log, &rules_);
  }

  // Runs each script as one record, and returns the replies.
  std::string step(size_t node, const std::vector<Script>& scripts) {
    std::deque<Record>& records = steps_.emplace_back();
    Hlc stamp{steps_.size() * 16};
    std::string replies;
    for (const Script& script : scripts) {
      const Record& record = replicas_[node].begin({stamp.value++});
      replies += replicas_[node].run(script);
      if (!record.has_effect()) continue;
      Encoder out(encoded_.emplace_back());
      encode_record(record, out);
      Decoder in(encoded_.back());
      replicas_[node].write(records.emplace_back(decode_record(record.dot.log, in).value()));
      if (node == 0) replicas_[0].deliver(records.back());
    }
    return replies;
  }

  void catch_up(size_t node) {
    for (const std::deque<Record>& records : steps_) {
      for (const Record& record : records) replicas_[node].deliver(record);
    }
  }

  std::string visible(size_t node) {
    replicas_[node].begin({(steps_.size() + 1) * 16});
    return replicas_[node].read(kKeys[0]).text() + "; " + replicas_[node].read(kKeys[1]).text();
  }

 private:
  const ResolveRules rules_;
  std::deque<TestReplica> replicas_;
  std::deque<std::string> encoded_;
  std::deque<std::deque<Record>> steps_;
};

// Runs the same history with transactions and with single commands. Returns the first difference, if there is one.
std::string compare_with_single_commands(uint64_t seed) {
  Random random(seed);
  SteppedCluster transactions, commands;
  const auto& family = kMergingFamilies[random.below(kMergingFamilies.size())];
  // A writer's put and its amendments become one plain version. Log R then splices and rounds that version, where it
  // would replace an amended one or round its parts. Both are correct, so beside these the writers run single commands.
  const bool only_raft = &family == &kMergingFamilies[kSpliceFamily] || random.chance(0.5);
  std::string history;
  for (int step = 0; step < 12; ++step) {
    const size_t node = random.below(3);
    Script script;
    std::vector<Script> singles;
    for (uint64_t left = only_raft && node != 0 ? 1 : 1 + random.below(4); left > 0; --left) {
      script.push_back(draw_command(random, random.chance(0.1) ? kFamilies.back() : family, !only_raft || node != 0));
      singles.push_back({script.back()});
    }
    history += "\nnode " + std::to_string(node) + ":" + text_of(script);
    if (transactions.step(node, {script}) != commands.step(node, singles)) return history + "\nthe replies differ";
    const size_t reader = random.below(3);
    history += "; node " + std::to_string(reader) + " catches up";
    for (SteppedCluster* const cluster : {&transactions, &commands}) cluster->catch_up(reader);
    if (transactions.visible(reader) != commands.visible(reader))
      return history + "\n" + transactions.visible(reader) + "\n" + commands.visible(reader);
  }
  return "";
}

}  // namespace

BOOST_AUTO_TEST_CASE(transactions_merge_like_their_commands) {
  const auto run = [](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) BOOST_TEST(compare_with_single_commands(seed) == "");
  };
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 100, .usual = 1000}); ++seed) run(seed);
  with_new_seeds(200, run);
}

BOOST_AUTO_TEST_CASE(commands_act_on_resolved_values) {
  const auto run = [](uint64_t seed) { BOOST_TEST_CONTEXT("seed " << seed) History(seed).run(); };
  for (uint64_t seed = 1; seed <= test_size({.sanitized = 30, .usual = 150}); ++seed) run(seed);
  with_new_seeds(50, run);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
