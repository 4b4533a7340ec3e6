#include "cluster/membership/run_history.h"

#include <boost/test/unit_test.hpp>

#include "base/random.h"

namespace capstan::cluster {

BOOST_AUTO_TEST_SUITE(run_history_test)

BOOST_AUTO_TEST_CASE(only_a_copy_lacks_later_progress_however_far_it_runs_on) {
  for (uint64_t seed = 1; seed <= 200; ++seed) {
    Random random(seed);
    uint64_t now_us = 0;
    const auto step = [&](RunHistory& history, bool restarts) {
      if (restarts) {
        history.begin_run(++now_us);
        history.runs.back().positions.resize(1 + random.below(3));
      }
      std::vector<uint64_t>& positions = history.runs.back().positions;
      ++positions[random.below(positions.size())];
    };
    RunHistory original;
    step(original, true);
    const RunProgress earlier = original.runs.back();
    for (uint64_t left = random.below(200); left > 0; --left) step(original, random.chance(0.5));
    RunHistory copy = original;
    step(original, random.chance(0.5));
    const RunProgress later = original.runs.back();
    for (int i = 0; i < 50; ++i) {
      step(copy, i == 0 || random.chance(0.5));
      step(original, random.chance(0.5));
      BOOST_REQUIRE(original.contains(earlier) && original.contains(later));
      BOOST_REQUIRE(copy.contains(earlier) && !copy.contains(later));
    }
  }
}

BOOST_AUTO_TEST_CASE(runs_stay_distinct_when_the_clock_goes_back) {
  RunHistory history;
  history.begin_run(100);
  history.begin_run(50);
  BOOST_TEST(history.runs[1].run == 101u);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::cluster
