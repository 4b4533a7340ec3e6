// Random histories with Record::evaluated. A record replaces exactly the versions that its evaluation saw, in the
// keyspace and in the oracle, in whatever order the records are joined.
#include <boost/test/unit_test.hpp>
#include <deque>
#include <tuple>

#include "base/random_testing.h"
#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(earlier_evaluation_test)

namespace {

using keyspace_testing::kAgreed;

// Each record has one effect. A put goes to the same element of its key.
enum class Change : uint8_t { kPut, kReplace, kRemoveKey, kClear };
// A change of log R has left a version in place that its context covers; true: of a retired writer.
using Survivals = std::set<std::pair<Change, bool>>;
using StoredVersions = std::set<std::tuple<std::string, Dot, Hlc>>;

StoredVersions versions_in(const State& state) {
  StoredVersions all;
  for (const auto& [name, key] : state.keys()) {
    for (const ElementState& element : key.elements()) {
      for (const Version& version : element.versions) all.emplace(name.second, version.dot, version.hlc);
    }
  }
  return all;
}

class EvaluatedHistory {
 public:
  EvaluatedHistory(uint64_t seed, Survivals& survivals) : world_(seed), survivals_(survivals) {}

  void run() {
    for (int step = 0; step < 60; ++step) {
      if (random_.chance(0.1)) retire_writer();
      random_.chance(0.6) ? write_weakly() : commit_transaction();
      BOOST_REQUIRE(versions_in(world_.state) == expected_);
      if (random_.chance(0.1)) world_.begin_flush(), world_.finish();
      world_.check();
    }
    for (int order = 0; order < 3; ++order) BOOST_REQUIRE(join_in_random_order().keys() == world_.state.keys());
  }

 private:
  Clock recent_clock() { return clocks_[clocks_.size() - 1 - random_.below(std::min<size_t>(clocks_.size(), 6))]; }

  Record next_record(LogId log, Clock context) {
    world_.state.retired().complete(context);
    return {.dot = {log, world_.state.applied()[log] + 1}, .hlc = Hlc::at_ms(++now_ms_), .context = context};
  }

  void write_weakly() {
    const LogId writer = writers_[random_.below(2)];
    Clock& known = world_.authors[writer];
    if (random_.chance(0.5)) known.merge(recent_clock());
    Record record = next_record(writer, known);
    known.set(writer, record.dot.number);
    add_change(record, record.context, record.hlc);
  }

  void commit_transaction() {
    Record record = next_record(kAgreed, world_.state.applied());
    Clock seen = recent_clock();
    seen.set(kAgreed, record.context[kAgreed]);
    record.evaluated = {Hlc::at_ms(now_ms_ - random_.between(1, 5))};
    for (const Dot& last : record.context.ahead_of(seen)) record.evaluated->seen.push_back({last.log, seen[last.log]});
    add_change(record, seen, record.evaluated->hlc);
  }

  void retire_writer() {
    const LogId writer = std::exchange(writers_[random_.below(2)], LogId{++last_writer_});
    Record record = next_record(kAgreed, world_.state.applied());
    record.retires = Dot{writer, world_.state.applied()[writer]};
    apply(record);
  }

  void add_change(Record& record, const Clock& seen, Hlc timestamp) {
    const auto change = random_.chance(0.5) ? Change::kPut : static_cast<Change>(random_.below(4));
    const bool is_set = random_.chance(0.5);
    const std::string_view key = is_set ? "set" : "string";
    std::erase_if(expected_, [&](const auto& version) {
      const Dot& dot = std::get<Dot>(version);
      if (change != Change::kClear && std::get<std::string>(version) != key) return false;
      if (!seen.covers(dot) && record.context.covers(dot))
        survivals_.emplace(change, world_.state.retired().contains(dot.log));
      return seen.covers(dot);
    });
    if (change == Change::kClear) {
      record.clears = {0};
    } else {
      record.keys.push_back({.remove = change != Change::kPut, .key = key});
    }
    if (change == Change::kPut || change == Change::kReplace) {
      record.keys[0].elements.push_back(is_set ? ElementEffect{.kind = ElementKind::kMember, .id = "member"}
                                               : ElementEffect{.value = "value"});
      expected_.emplace(key, record.dot, timestamp);
    }
    apply(record);
  }

  void apply(const Record& record) {
    Encoder out(logs_[record.dot.log].emplace_back());
    encode_record(record, world_.state.retired().shorten(record.context), out);
    world_.keyspace->applier().apply(record, Replay::kNo);
    world_.state.apply(record);
    clocks_.push_back(world_.state.applied());
  }

  State join_in_random_order() {
    State state;
    while (state.applied() != world_.state.applied()) {
      const auto& [log, records] = *std::next(logs_.begin(), static_cast<ptrdiff_t>(random_.below(logs_.size())));
      if (state.applied()[log] == records.size()) continue;
      Decoder in(records[state.applied()[log]]);
      const Record record = decode_record(log, in).value();
      if (state.admits(record)) state.apply(record);
    }
    return state;
  }

  keyspace_testing::World world_;
  Random& random_ = world_.random;
  Survivals& survivals_;
  LogId writers_[2] = {LogId{1}, LogId{2}};
  uint64_t last_writer_ = 2;
  int64_t now_ms_ = 1000;
  std::vector<Clock> clocks_{Clock()};  // the applied one after each record
  std::map<LogId, std::deque<std::string>> logs_;
  StoredVersions expected_;
};

}  // namespace

BOOST_AUTO_TEST_CASE(a_weak_write_between_evaluation_and_commit_survives) {
  Survivals survivals;
  const auto run = [&survivals](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) EvaluatedHistory(seed, survivals).run();
  };
  for (uint64_t seed = 1; seed <= 50; ++seed) run(seed);
  BOOST_TEST(survivals.size() == 8U, "every change has met a live and a retired writer");
  with_new_seeds(20, run);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
