#include "server/backup/change_buffer.h"

#include <boost/test/unit_test.hpp>
#include <map>

#include "base/random.h"

namespace capstan::backup {
namespace {

constexpr uint64_t kWritesPerLog = 60;
using CounterImages = std::map<char, char>;

// Applies two logs of increments in a random order. Each transaction holds a counter's name and its new value.
ChangeBuffer interleaved_replica(Random& random) {
  ChangeBuffer buffer;
  CounterImages counters;
  for (uint64_t applied = 0; applied < 2 * kWritesPerLog;) {
    const LogId log{1 + random.below(2)};
    const uint64_t number = buffer.end()[log] + 1;
    if (number > kWritesPerLog) continue;
    const auto name = static_cast<char>(number % 7);
    buffer.append({{log, number}, 0, name + std::string(10'000, ++counters[name])}, static_cast<int64_t>(++applied));
  }
  return buffer;
}

CounterImages counters_at(const Clock& clock) {
  CounterImages counters;
  for (const Dot& end : clock) {
    for (uint64_t number = 1; number <= end.number; ++number) ++counters[static_cast<char>(number % 7)];
  }
  return counters;
}

}  // namespace

BOOST_AUTO_TEST_SUITE(change_buffer_test)

BOOST_AUTO_TEST_CASE(a_reader_that_switches_replicas_has_the_state_of_its_clock) {
  for (uint64_t seed = 1; seed <= 30; ++seed) {
    Random random(seed);
    const ChangeBuffer replicas[] = {interleaved_replica(random), interleaved_replica(random)};
    CounterImages counters;
    for (Clock reader; reader != replicas[0].end();) {
      Frame frame;
      BOOST_REQUIRE(replicas[random.below(2)].read(reader, 1, frame));
      BOOST_REQUIRE(reader.covers(frame.from) && frame.next.clock.covers(reader) && frame.next.clock != reader);
      Decoder in(frame.transactions);
      for (Transaction each; each.decode(in);) counters[each.changes[0]] = each.changes[1];
      reader = frame.next.clock;
      BOOST_REQUIRE(counters == counters_at(reader));
    }
  }
}

BOOST_AUTO_TEST_CASE(dropped_and_unknown_transactions_are_a_gap) {
  Random random(1);
  ChangeBuffer buffer = interleaved_replica(random);
  Frame frame;
  BOOST_TEST(!buffer.read({{LogId{3}, 1}}, 1, frame));
  buffer.trim(UINT64_MAX, 20);
  BOOST_TEST(!buffer.read({}, 1, frame));
  buffer.trim(100'000, 0);
  BOOST_TEST(buffer.bytes() < 150'000u);
  BOOST_TEST(buffer.read(buffer.end(), 1, frame));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::backup
