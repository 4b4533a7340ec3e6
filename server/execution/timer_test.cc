#include "server/execution/timer.h"

#include <boost/test/unit_test.hpp>

namespace capstan {

BOOST_AUTO_TEST_SUITE(timer_test)

BOOST_AUTO_TEST_CASE(only_the_last_action_runs_and_not_early) {
  TimerQueue queue;
  Timer timer(queue);
  int runs = 0;
  const int64_t before_ms = monotonic_ms();
  timer.start(0, [] { BOOST_ERROR("a replaced action has run"); });
  timer.start(50, [&runs] { ++runs; });
  queue.run_due(before_ms + 50);
  BOOST_TEST((runs == 0 && timer.is_pending()));
  queue.run_due(queue.next_due_ms());
  BOOST_TEST((runs == 1 && !timer.is_pending()));
}

BOOST_AUTO_TEST_CASE(an_action_may_restart_or_destroy_its_timer) {
  TimerQueue queue;
  auto timer = std::make_unique<Timer>(queue);
  timer->start(0, [&timer] { timer->start(0, [&timer] { timer.reset(); }); });
  queue.run_due(queue.next_due_ms());
  BOOST_TEST((timer != nullptr));
  queue.run_due(queue.next_due_ms());
  BOOST_TEST((timer == nullptr));
}

BOOST_AUTO_TEST_CASE(the_longest_delay_ends_with_its_timer) {
  TimerQueue queue;
  {
    Timer timer(queue);
    timer.start(INT64_MAX, [] {});
    BOOST_TEST(queue.next_due_ms() > monotonic_ms());
  }
  BOOST_TEST(queue.next_due_ms() == INT64_MAX);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
