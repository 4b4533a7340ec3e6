#include "server/process/fiber.h"

#include <boost/test/unit_test.hpp>
#include <deque>
#include <stdexcept>
#include <string>

namespace capstan {

BOOST_AUTO_TEST_SUITE(fiber_test)

BOOST_AUTO_TEST_CASE(fibers_keep_their_own_stacks) {
  std::string trace;
  std::deque<Fiber> fibers;
  for (const size_t index : {0, 1}) {
    fibers.emplace_back([&, index] {
      for (char letter = index == 0 ? 'a' : 'x', count = 0; count < 3; ++count) {
        trace += letter++;
        fibers[index].pause();
      }
    });
  }
  BOOST_TEST(trace.empty());
  while (!fibers[1].ended()) {
    for (Fiber& fiber : fibers) fiber.resume();
  }
  BOOST_TEST(trace == "axbycz");
  BOOST_TEST(fibers[0].ended());
}

BOOST_AUTO_TEST_CASE(an_exception_unwinds_frames_from_before_a_pause) {
  std::string caught;
  Fiber fiber([&] {
    try {
      fiber.pause();
      throw std::runtime_error("inside");
    } catch (const std::runtime_error& error) {
      caught = error.what();
    }
  });
  fiber.resume();
  BOOST_CHECK_THROW(throw std::logic_error("outside"), std::logic_error);
  fiber.resume();
  BOOST_TEST((fiber.ended() && caught == "inside"));
}

BOOST_AUTO_TEST_CASE(many_fibers_run_one_after_the_other) {
  int runs = 0;
  for (int i = 0; i < 1000; ++i) Fiber([&runs] { ++runs; }).resume();
  BOOST_TEST(runs == 1000);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
