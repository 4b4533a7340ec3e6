#include "server/commands/data/common/slicing.h"

#include <boost/test/unit_test.hpp>

namespace capstan {

BOOST_AUTO_TEST_SUITE(slicing_test)

BOOST_AUTO_TEST_CASE(a_part_of_a_run_follows_its_direction) {
  const ElementRun up = ElementRun{10, 7}.part(2, 3);
  BOOST_TEST((up.rank == 12 && up.count == 3 && up.lowest_rank() == 12));
  const ElementRun down = ElementRun{10, 7, true}.part(5, 3);
  BOOST_TEST((down.rank == 5 && down.count == 2 && down.backwards && down.lowest_rank() == 4));
  BOOST_TEST((ElementRun{10, 7}.part(7, 3).count == 0));
}

BOOST_AUTO_TEST_CASE(each_slice_is_read_ahead_once) {
  SliceReadAhead ahead;
  int requests = 0;
  const auto from_disk = [&requests] { return ++requests > 0; };
  BOOST_TEST(ahead.must_wait(from_disk));
  BOOST_TEST(!ahead.must_wait(from_disk));
  BOOST_TEST(requests == 1);
  BOOST_TEST(!ahead.must_wait([] { return false; }));
  BOOST_TEST(ahead.must_wait(from_disk));
}

BOOST_AUTO_TEST_CASE(the_third_attempt_may_not_pause) {
  SourceGuard guard;
  for (const uint64_t digest : {0U, 7U}) {
    BOOST_TEST(guard.begins_attempt(digest));
    BOOST_TEST(!guard.begins_attempt(digest));
    BOOST_TEST(guard.may_pause());
  }
  BOOST_TEST(guard.begins_attempt(0));
  BOOST_TEST(!guard.may_pause());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
