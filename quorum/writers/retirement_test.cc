// What retired writers leave behind: shared clock entries and folded contributions.
#include <boost/test/unit_test.hpp>
#include <vector>

#include "base/random.h"
#include "quorum/model/contribution_folding.h"
#include "quorum/model/join.h"
#include "quorum/model/retired_writers.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(retirement_test)

namespace {

constexpr LogId kLogR{LogId::kAgreedBit | 1};
constexpr uint64_t kWriters = 14;

// The same clock without shared entries.
Clock plain(const Clock& clock) {
  Clock copy;
  for (uint64_t log = 1; log <= kWriters; ++log) copy.set(LogId{log}, clock[LogId{log}]);
  return copy;
}

std::string bytes_of(const Clock& clock) {
  std::string bytes;
  Encoder out(bytes);
  clock.encode(out);
  return bytes;
}

Dot random_dot(Random& random) { return {LogId{1 + random.below(kWriters)}, random.below(3)}; }

// Tables that extend one another, and some that branch off.
std::vector<RetiredWriters> random_tables(Random& random) {
  std::vector<RetiredWriters> tables(1);
  for (uint64_t index = 1; index <= kWriters; ++index) {
    RetiredWriters next = random.chance(0.9) ? tables.back() : tables[random.below(tables.size())];
    next.add(random_dot(random), index);
    tables.push_back(next);
  }
  return tables;
}

struct Increment {
  Dot dot;
  Clock context;
  Number addend;
};

// One increment per writer. Writer i is retired at index i + 2, and sees a random part of the earlier retirements.
std::vector<Increment> random_increments(Random& random, bool folding, bool floats) {
  RetiredWriters retired;
  if (folding) retired.add({kFoldedLog, 0}, 1);
  std::vector<Increment> increments;
  for (uint64_t i = 0; i < kWriters; ++i) {
    Increment next{{LogId{1 + random.below(UINT32_MAX)}, 1},
                   Clock{{kLogR, 1 + (i + 1 == kWriters ? i : random.below(i + 1))}},
                   floats ? Number::real(1.0L / static_cast<long double>(3 + random.below(999))) : Number::integer(1)};
    retired.complete(next.context);
    retired.add(next.dot, i + 2);
    increments.push_back(next);
  }
  return increments;
}

// Joins `count` of them in a random causal order.
void join_increments(Versions& versions, const std::vector<Increment>& all, size_t count, Random& random) {
  for (Clock applied{{kLogR, UINT64_MAX}}; count > 0;) {
    const Increment& next = all[random.below(all.size())];
    if (applied.covers(next.dot) || !applied.covers(next.context)) continue;
    ElementEffect effect;
    effect.action = ElementEffect::Action::kAdd;
    effect.anchor = versions[0].dot;
    effect.addend = next.addend;
    join_element(versions, effect, {next.dot, {}, next.context}, Replay::kYes);
    applied.set(next.dot.log, 1);
    --count;
  }
}

Versions new_counter() { return {Version{.dot = {kLogR, 1}, .value = "0"}}; }

}  // namespace

BOOST_AUTO_TEST_CASE(shared_entries_do_not_change_what_a_clock_means) {
  Random random(1);
  for (int round = 0; round < 3000; ++round) {
    const std::vector<RetiredWriters> tables = random_tables(random);
    const auto random_clock = [&] {
      Clock clock;
      tables[random.below(tables.size())].complete(clock, random.below(kWriters + 1));
      for (uint64_t left = random.below(4); left > 0; --left) {
        Clock expected = plain(clock);
        const Dot dot = random_dot(random);
        expected.set(dot.log, dot.number);
        clock.set(dot.log, dot.number);
        BOOST_REQUIRE(bytes_of(clock) == bytes_of(expected));
      }
      return clock;
    };
    const Clock a = random_clock();
    const Clock b = random_clock();
    BOOST_REQUIRE(a == plain(a) && a.empty() == plain(a).empty());
    BOOST_REQUIRE(a.covers(b) == plain(a).covers(plain(b)) && (a == b) == (bytes_of(a) == bytes_of(b)));
    BOOST_REQUIRE(bytes_of(a.ahead_of(b)) == bytes_of(plain(a).ahead_of(plain(b))));
    for (const auto operation : {&Clock::merge, &Clock::intersect}) {
      Clock shared = a;
      Clock expected = plain(a);
      (shared.*operation)(b);
      (expected.*operation)(plain(b));
      BOOST_REQUIRE(bytes_of(shared) == bytes_of(expected));
    }
  }
}

BOOST_AUTO_TEST_CASE(folding_is_the_same_in_every_order_and_after_a_replay) {
  Random random(2);
  for (int round = 0; round < 500; ++round) {
    const bool floats = round % 2 == 0;
    const std::vector<Increment> increments = random_increments(random, true, floats);
    Versions first = new_counter();
    join_increments(first, increments, kWriters, random);
    Versions replayed = new_counter();
    join_increments(replayed, increments, random.below(kWriters + 1), random);
    join_increments(replayed, increments, kWriters, random);
    BOOST_REQUIRE(first == replayed);
    BOOST_REQUIRE_EQUAL(first[0].amendments.size(), 2U);
    std::string scratch;
    if (!floats) BOOST_REQUIRE(value_of(first, scratch) == std::to_string(kWriters));
  }
}

BOOST_AUTO_TEST_CASE(folding_keeps_the_bits_that_retired_writers_set) {
  Random random(4);
  Versions bitmap = new_counter();
  bitmap[0].value.clear();
  uint64_t bit = 0;
  for (const Increment& next : random_increments(random, true, false)) {
    std::string patch;
    join_element(bitmap, set_bit_effect(bitmap, bitmap[0].dot, bit++, true, patch), {next.dot, {}, next.context},
                 Replay::kNo);
  }
  std::string scratch;
  BOOST_TEST((value_of(bitmap, scratch) == "\xff\xfc"));
  BOOST_TEST(bitmap[0].amendments.size() == 2U);
}

BOOST_AUTO_TEST_CASE(records_from_before_the_upgrade_do_not_fold) {
  Random random(3);
  Versions counter = new_counter();
  join_increments(counter, random_increments(random, false, false), kWriters, random);
  BOOST_TEST(counter[0].amendments.size() == kWriters);
}

// Folding changes the order of the sum, which matters where it saturates.
BOOST_AUTO_TEST_CASE(an_increment_that_folding_would_saturate_is_not_exact) {
  RetiredWriters retired;
  retired.add({kFoldedLog, 0}, 1);
  retired.add({LogId{1}, 1}, 2);
  Clock context{{kLogR, 2}};
  retired.complete(context);
  Versions counter = new_counter();
  counter[0].value = std::to_string(INT64_MAX);
  counter[0].amendments.push_back({LogId{1}, 1, Number::integer(-10)});
  BOOST_TEST(adds_exactly(counter, LogId{2}, Number::integer(5)));
  BOOST_TEST(!adds_exactly(counter, LogId{2}, Number::integer(5), ElementKind::kString, context));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
