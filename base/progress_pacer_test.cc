#include "base/progress_pacer.h"

#include <boost/test/unit_test.hpp>
#include <vector>

namespace capstan {

BOOST_AUTO_TEST_SUITE(progress_pacer_test)

BOOST_AUTO_TEST_CASE(changing_numbers_get_pauses_that_double_up_to_ten_minutes) {
  ProgressPacer pacer;
  std::vector<int64_t> printed;
  for (int64_t second = 0; second < 2400; ++second) {
    if (pacer.is_due(std::to_string(second * 7) + " changes applied", second * 1000)) printed.push_back(second);
  }
  const std::vector<int64_t> expected = {0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 1023, 1623, 2223};
  BOOST_TEST(printed == expected, boost::test_tools::per_element());
}

BOOST_AUTO_TEST_CASE(new_words_are_due_at_once_and_the_same_line_never) {
  ProgressPacer pacer;
  BOOST_TEST(pacer.is_due("5% copying", 0));
  BOOST_TEST(pacer.is_due("5% verifying", 0));
  BOOST_TEST(!pacer.is_due("6% verifying", 999));
  BOOST_TEST(!pacer.is_due("5% verifying", 86'400'000));
  BOOST_TEST(pacer.is_due("6% verifying", 86'400'000));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
