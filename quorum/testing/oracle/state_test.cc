#include "quorum/testing/oracle/state.h"

#include <boost/test/unit_test.hpp>
#include <string>

#include "base/hash.h"
#include "quorum/model/effects.h"

namespace capstan {

namespace {

constexpr LogId kA{1}, kB{2};
constexpr LogId kR{LogId::kAgreedBit | 1};

// SET key value.
Record set(Effects& effects, Database database, std::string_view key, std::string_view value, Dot dot,
           const Clock& context) {
  effects.reset();
  effects.remove(database, key);
  effects.element(database, key, {.value = value});
  Record record = effects.record();
  record.dot = dot;
  record.hlc = Hlc{dot.number};
  record.context = context;
  return record;
}

}  // namespace

BOOST_AUTO_TEST_SUITE(state_test)

BOOST_AUTO_TEST_CASE(rule_1_a_record_waits_for_its_predecessor_and_its_context) {
  Effects effects;
  State state;
  BOOST_TEST(state.admits(set(effects, 0, "k", "1", {kA, 1}, {})));
  BOOST_TEST(!state.admits(set(effects, 0, "k", "1", {kA, 2}, {{kA, 1}})));
  BOOST_TEST(!state.admits(set(effects, 0, "k", "1", {kA, 1}, {{kB, 1}})));
  state.apply(set(effects, 0, "k", "1", {kB, 1}, {}));
  BOOST_TEST(state.admits(set(effects, 0, "k", "1", {kA, 1}, {{kB, 1}})));
  BOOST_TEST(!state.admits(set(effects, 0, "k", "1", {kB, 1}, {})));  // twice
}

BOOST_AUTO_TEST_CASE(rule_5_the_clock_covers_what_was_applied) {
  Effects effects;
  State state;
  state.apply(set(effects, 0, "k", "1", {kA, 1}, {}));
  state.apply(set(effects, 0, "k", "2", {kR, 1}, {{kA, 1}}));
  BOOST_TEST((state.applied() == Clock{{kA, 1}, {kR, 1}}));
}

BOOST_AUTO_TEST_CASE(a_cause_that_a_retired_writer_lost_holds_nobody_up) {
  Effects effects;
  State state;
  state.apply(set(effects, 0, "k", "1", {kA, 1}, {}));
  const Record later = set(effects, 0, "k", "3", {kB, 1}, {{kA, 2}});
  BOOST_TEST(!state.admits(later));
  Record retires;
  retires.dot = {kR, 1};
  retires.context = {{kA, 1}};
  retires.retires = Dot{kA, 1};
  state.apply(retires);
  BOOST_TEST(state.admits(later));
  state.apply(later);
  BOOST_TEST((state.applied() == Clock{{kA, 1}, {kB, 1}, {kR, 1}}));
}

// A context that covers the record of R need not name the writer, and stands for all that it wrote.
BOOST_AUTO_TEST_CASE(clocks_need_not_name_retired_writers) {
  RetiredWriters retired;
  retired.add({kA, 7}, 11);
  for (const Clock& clock : {Clock{{kA, 7}, {kB, 3}, {kR, 11}}, Clock{{kA, 7}, {kB, 3}, {kR, 10}},
                             Clock{{kA, 5}, {kR, 3}}, Clock{{kB, 3}}, Clock{}}) {
    Clock complete = retired.shorten(clock);
    BOOST_TEST((complete[kA] == 0) == (clock[kA] == 0 || clock[kR] == 11));
    retired.complete(complete);
    BOOST_TEST((complete == clock));
  }

  Effects effects;
  State state;
  state.apply(set(effects, 0, "k", "1", {kA, 1}, {}));
  Record retires;
  retires.dot = {kR, 1};
  retires.context = {{kA, 1}};
  retires.retires = Dot{kA, 1};
  state.apply(retires);
  state.apply(set(effects, 0, "k", "2", {kR, 2}, {{kR, 1}}));
  BOOST_TEST(state.find(0, "k")->elements()[0].versions.size() == 1u);
}

BOOST_AUTO_TEST_CASE(retired_writers_can_be_stored) {
  RetiredWriters retired;
  retired.add({kA, 7}, 11);
  retired.add({kB, 0}, 12);
  const RetiredWriters before = retired;
  retired.add({kA, 7}, 15);  // said again: who has not heard that yet must read contexts alike
  BOOST_TEST((retired == before));
  std::string bytes;
  Encoder out(bytes);
  retired.encode(out);
  Decoder in(bytes);
  BOOST_TEST((RetiredWriters::decode(in) == retired));
  BOOST_TEST(in.done());
  BOOST_TEST((retired.read({{kA, 9}, {kB, 3}, {kR, 5}}) == Clock{{kA, 7}, {kR, 5}}));

  const auto refuses = [](std::initializer_list<LogId> logs) {
    std::string malformed;
    Encoder encoder(malformed);
    for (int clock = 0; clock < 2; ++clock) {
      encoder.varint(logs.size());
      for (const LogId log : logs) {
        encoder.u64(log.value);
        encoder.varint(1);
      }
    }
    Decoder decoder(malformed);
    static_cast<void>(RetiredWriters::decode(decoder));
    return !decoder.ok();
  };
  BOOST_TEST(!refuses({kA, kB}));
  BOOST_TEST(refuses({kA, kA}));
  BOOST_TEST(refuses({kR}));
  BOOST_TEST(refuses({LogId{}}));
  Encoder another(bytes);  // of another writer than the first clock
  bytes.clear();
  Clock{{kA, 8}}.encode(another);
  Clock{{kB, 11}}.encode(another);
  Decoder mixed(bytes);
  static_cast<void>(RetiredWriters::decode(mixed));
  BOOST_TEST(!mixed.ok());
}

BOOST_AUTO_TEST_CASE(clear_takes_the_covered_keys_of_one_database) {
  Effects effects;
  State state;
  state.apply(set(effects, 0, "k", "1", {kA, 1}, {}));
  state.apply(set(effects, 1, "k", "1", {kA, 2}, {{kA, 1}}));
  state.apply(set(effects, 0, "l", "1", {kB, 1}, {}));
  effects.reset();
  effects.clear(0);
  Record clear = effects.record();
  clear.dot = {kA, 3};
  clear.context = {{kA, 2}};
  state.apply(clear);
  BOOST_TEST(state.find(0, "k") == nullptr);
  BOOST_TEST(state.find(1, "k") != nullptr);
  BOOST_TEST(state.find(0, "l") != nullptr);  // not seen by the clear
}

BOOST_AUTO_TEST_CASE(digests_follow_the_state) {
  Effects effects;
  State state;
  BOOST_TEST(state.digest() == 0u);
  state.apply(set(effects, 0, "k", "1", {kR, 1}, {}));
  const uint64_t first = state.digest();
  BOOST_TEST(first == plain_digest(hash64("k"), ElementKind::kString, {}, {kR, 1}, 0));
  BOOST_TEST(first == state.digest(0, "k"));
  state.apply(set(effects, 0, "l", "1", {kR, 2}, {{kR, 1}}));
  BOOST_TEST(state.digest() == first + state.digest(0, "l"));
  effects.reset();
  effects.remove(0, "k");
  effects.remove(0, "l");
  Record removal = effects.record();
  removal.dot = {kR, 3};
  removal.context = {{kR, 2}};
  state.apply(removal);
  BOOST_TEST(state.digest() == 0u);
  BOOST_TEST(state.digest(0, "k") == 0u);
  BOOST_TEST(state.keys().empty());
}

BOOST_AUTO_TEST_CASE(a_copy_is_a_snapshot) {
  Effects effects;
  State state;
  state.apply(set(effects, 0, "k", "1", {kR, 1}, {}));
  const State before = state;
  state.apply(set(effects, 0, "k", "2", {kR, 2}, {{kR, 1}}));
  BOOST_TEST(before.find(0, "k")->find(ElementKind::kString)->versions[0].value == "1");
  BOOST_TEST(state.find(0, "k")->find(ElementKind::kString)->versions[0].value == "2");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
