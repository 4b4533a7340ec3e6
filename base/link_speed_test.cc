#include "base/link_speed.h"

#include <algorithm>
#include <boost/test/unit_test.hpp>

#include "base/random.h"
#include "base/random_testing.h"

namespace capstan {
namespace {

constexpr uint64_t kBurstBytes = 256 << 10;

// A sender that always has data, on a link with a queue.
struct SaturatedLink {
  int64_t period_ms = 0;
  int64_t round_trip_ms = 0;
  LinkSpeed speed = {};

  // Sends one window, and returns how long its delivery has taken.
  int64_t send_window(uint64_t bytes_per_ms) {
    const uint64_t window = kBurstBytes + speed.bytes();
    const int64_t took_ms = std::max(round_trip_ms, static_cast<int64_t>(window / bytes_per_ms));
    speed.note_arrival(window);
    speed.advance(took_ms, period_ms);
    return took_ms;
  }
};

}  // namespace

BOOST_AUTO_TEST_SUITE(link_speed_test)

BOOST_AUTO_TEST_CASE(a_steady_link_is_measured_however_its_bytes_arrive) {
  with_new_seeds(200, [](uint64_t seed) {
    Random random(seed);
    const int64_t bytes_per_ms = random.between(100, 1'000'000);
    const int64_t period_ms = random.between(10, 2000);
    const int64_t longest_gap_ms = random.between(1, 10 * period_ms);
    const auto exact = static_cast<uint64_t>(bytes_per_ms * period_ms);
    LinkSpeed speed;
    for (int64_t now_ms = 0; now_ms < 1000 * period_ms;) {
      const int64_t gap_ms = random.between(1, longest_gap_ms);
      speed.note_arrival(static_cast<uint64_t>(bytes_per_ms * gap_ms));
      speed.advance(gap_ms, period_ms);
      now_ms += gap_ms;
      BOOST_REQUIRE(speed.bytes() <= exact);
    }
    BOOST_TEST(speed.bytes() >= exact - exact / 50);
  });
}

BOOST_AUTO_TEST_CASE(a_sender_fills_any_link_and_keeps_its_queue_short) {
  with_new_seeds(200, [](uint64_t seed) {
    Random random(seed);
    const int64_t round_trip_ms = random.between(1, 300);
    SaturatedLink link{.period_ms = 2 * round_trip_ms + random.between(0, 1000), .round_trip_ms = round_trip_ms};
    for (int change = 0; change < 5; ++change) {
      const uint64_t bytes_per_ms = uint64_t{64} << random.below(15);
      for (int window = 0; window < 40; ++window) link.send_window(bytes_per_ms);
      const int64_t took_ms = link.send_window(bytes_per_ms);
      BOOST_TEST(took_ms >= link.period_ms * 9 / 10);
      BOOST_TEST(took_ms <= link.period_ms * 11 / 10 + static_cast<int64_t>(kBurstBytes / bytes_per_ms) + 1);
    }
  });
}

BOOST_AUTO_TEST_CASE(an_idle_link_is_forgotten) {
  LinkSpeed speed;
  speed.note_arrival(uint64_t{1} << 40);
  for (int tick = 0; tick < 130; ++tick) speed.advance(100, 400);
  BOOST_TEST(speed.bytes() == 0U);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
