#include "cluster/membership/clock_vote.h"

#include <boost/test/unit_test.hpp>
#include <cstdlib>
#include <utility>
#include <vector>

#include "base/random.h"

namespace capstan::cluster {
namespace {

// One node's vote, with the offsets of all system clocks from the true time. The node's own is the first.
struct Clocks {
  static constexpr int64_t kHourMs = 3'600'000;
  static constexpr int64_t kTrueOriginMs = 500'000 * kHourMs;

  explicit Clocks(std::vector<int64_t> offsets) : offsets_ms(std::move(offsets)), reachable(offsets_ms.size()) {}

  // Returns how far the time in use is from the true time.
  int64_t round(int64_t there_ms = 0, int64_t back_ms = 0) {
    const int64_t asked_ms = std::exchange(now_ms, now_ms + there_ms + back_ms);
    for (unsigned node = 1; node < reachable; ++node)
      vote.add_sample(node, kTrueOriginMs + offsets_ms[node] + asked_ms + there_ms, asked_ms, now_ms);
    vote.update(kTrueOriginMs + offsets_ms[0], offsets_ms.size(), now_ms);
    now_ms += 1000;
    return vote.origin_ms() - kTrueOriginMs;
  }

  std::vector<int64_t> offsets_ms;
  size_t reachable;  // the first so many nodes
  int64_t now_ms = 0;
  ClockVote vote{kTrueOriginMs + offsets_ms[0], 0};
};

}  // namespace

BOOST_AUTO_TEST_SUITE(clock_vote_test)

using ClockState = ClockVote::State;

BOOST_AUTO_TEST_CASE(a_minority_of_jumping_clocks_never_moves_the_time) {
  for (uint64_t seed = 0; seed < 200; ++seed) {
    Random random(seed);
    Clocks clocks(std::vector<int64_t>(3 + 2 * random.below(3)));
    for (int64_t& offset_ms : clocks.offsets_ms) offset_ms = random.between(-200, 200);
    const size_t first_bad = random.below(2);
    for (int step = 0; step < 50; ++step) {
      if (random.chance(0.3)) {
        clocks.offsets_ms[first_bad + random.below(clocks.offsets_ms.size() / 2)] =
            random.between(-8, 8) * Clocks::kHourMs;
      }
      const int64_t error_ms = clocks.round(random.between(0, 250), random.between(0, 250));
      BOOST_TEST_REQUIRE(std::abs(error_ms) <= 700, "seed " << seed << ": " << error_ms);
      const bool is_right = std::abs(clocks.offsets_ms[0]) <= 200;
      BOOST_TEST_REQUIRE(!(is_right && clocks.vote.state() == ClockState::kWrong), "seed " << seed);
      BOOST_TEST_REQUIRE((is_right || clocks.vote.state() != ClockState::kTrusted), "seed " << seed);
    }
  }
}

BOOST_AUTO_TEST_CASE(a_correction_outlasts_its_majority_but_not_the_repair) {
  Clocks clocks({Clocks::kHourMs, 0, 0});
  BOOST_TEST(clocks.round() == 0);
  clocks.reachable = 1;
  for (int second = 0; second < 20; ++second) BOOST_TEST(clocks.round() == 0);
  clocks.offsets_ms[0] = 300;
  for (int second = 0; second < 3; ++second) BOOST_TEST(clocks.round() == 0);
  BOOST_TEST(clocks.round() == 300);
}

BOOST_AUTO_TEST_CASE(without_a_majority_the_system_clock_counts) {
  Clocks scattered({Clocks::kHourMs, 0, -Clocks::kHourMs});
  BOOST_TEST(scattered.round() == Clocks::kHourMs);
  BOOST_TEST((scattered.vote.state() == ClockState::kTrusted));

  Clocks two_of_five({Clocks::kHourMs, 0, 0, 0, 0});
  two_of_five.reachable = 3;
  two_of_five.round();
  BOOST_TEST((two_of_five.vote.state() == ClockState::kChecking));
  BOOST_TEST(two_of_five.round() == Clocks::kHourMs);
  BOOST_TEST((two_of_five.vote.state() == ClockState::kTrusted));
}

BOOST_AUTO_TEST_CASE(a_step_of_all_clocks_makes_none_wrong) {
  Clocks clocks({0, 0, 0});
  clocks.round();
  clocks.offsets_ms.assign(3, Clocks::kHourMs);
  BOOST_TEST(clocks.round() == 0);
  BOOST_TEST((clocks.vote.state() == ClockState::kChecking));
  BOOST_TEST(clocks.round() == Clocks::kHourMs);
  BOOST_TEST((clocks.vote.state() == ClockState::kTrusted));
}

BOOST_AUTO_TEST_CASE(late_answers_do_not_count) {
  Clocks clocks({0, 0, 0});
  for (int round = 0; round < 3; ++round) BOOST_TEST(clocks.round(0, 20'000) == 0);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::cluster
