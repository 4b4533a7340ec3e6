#include "base/hlc.h"

#include <boost/test/unit_test.hpp>

namespace capstan {

BOOST_AUTO_TEST_SUITE(hlc_test)

BOOST_AUTO_TEST_CASE(stamps_grow_when_the_wall_clock_stands_or_goes_back) {
  HybridClock clock;
  const Hlc first = clock.next(1000), second = clock.next(1000), third = clock.next(10);
  BOOST_TEST((first < second && second < third));
  BOOST_TEST(first.ms() == 1000);
  BOOST_TEST(clock.next(2000).ms() == 2000);
}

BOOST_AUTO_TEST_CASE(a_stamp_from_elsewhere_moves_the_clock_unless_it_is_too_far_ahead) {
  HybridClock clock;
  BOOST_TEST(clock.observe(Hlc::at_ms(1500), 1000, 500));
  BOOST_TEST(clock.next(1000).ms() == 1500);
  BOOST_TEST(!clock.observe(Hlc::at_ms(9000), 1000, 500));
  BOOST_TEST(clock.last().ms() == 1500);
}

BOOST_AUTO_TEST_CASE(time_goes_on_when_the_wall_clock_was_ahead) {
  HybridClock clock;
  BOOST_TEST(clock.time(100'000) == 100'000);
  clock.next(100'000);
  BOOST_TEST(clock.time(98'000) == 100'000);  // it was set back
  for (int64_t now_ms = 98'001; now_ms <= 99'000; ++now_ms) clock.next(clock.time(now_ms));
  BOOST_TEST(clock.time(99'000) == 100'500);
  BOOST_TEST(clock.time(160'000) == 160'000);
  clock.advance_to(Hlc::at_ms(161'300));  // of another node
  BOOST_TEST(clock.time(161'100) == 161'300);
  BOOST_TEST(clock.time(161'200) == 161'350);
  BOOST_TEST(clock.time(161'300) == 161'400);
  BOOST_TEST(clock.time(161'500) == 161'500);
}

BOOST_AUTO_TEST_CASE(time_and_stamps_follow_a_large_correction) {
  HybridClock clock;
  clock.next(clock.time(7'200'000));
  BOOST_TEST(clock.time(3'600'000) == 3'600'000);
  BOOST_TEST(clock.next(3'600'000).ms() == 3'600'000);
}

BOOST_AUTO_TEST_CASE(a_lead_within_the_allowed_skew_is_kept) {
  HybridClock clock;
  BOOST_TEST(clock.observe(Hlc::at_ms(60'000), 1000, 60'000));
  BOOST_TEST(clock.time(1000) == 60'000);
}

BOOST_AUTO_TEST_CASE(a_wall_clock_that_was_ahead_and_only_read_is_forgotten) {
  HybridClock clock;
  clock.next(1'000);
  BOOST_TEST(clock.time(7'200'000) == 7'200'000);
  BOOST_TEST(clock.time(2'000) == 2'000);
  BOOST_TEST(clock.time(500) == 1'000);  // a stamp stays
}

BOOST_AUTO_TEST_CASE(a_recovered_stamp_moves_the_clock_with_its_counter) {
  HybridClock before;
  before.next(1000);
  const Hlc last = before.next(1000);
  HybridClock after;
  after.advance_to(last);
  BOOST_TEST((after.next(10) > last));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
