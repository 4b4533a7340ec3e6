#include "server/commands/data/common/sliced_command.h"

#include <boost/test/unit_test.hpp>

#include "server/testing/limited_shard.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(sliced_command_test)

BOOST_FIXTURE_TEST_CASE(few_short_elements_take_one_step, LimitedShard) {
  add_members("set", 0, 3000, 100);
  BOOST_TEST(run({"zremrangebyrank", "set", "1", "-1"}) == ":2999\r\n");
  BOOST_TEST(runs == 1u);
}

BOOST_FIXTURE_TEST_CASE(few_long_elements_take_slices, LimitedShard) {
  add_members("set", 0, 1500, 10'000);
  rules.limit.bytes = 24 * kMib;
  BOOST_TEST(run({"zrangestore", "copy", "set", "0", "-1"}) == ":1500\r\n");
  BOOST_TEST(run({"zremrangebyscore", "set", "1", "+inf"}) == ":1499\r\n");
  BOOST_TEST((runs > 10 && most_held_bytes < 4 * kMib));
  BOOST_TEST(run({"zcard", "set"}) == ":1\r\n");
  BOOST_TEST(run({"zcard", "copy"}) == ":1500\r\n");
}

BOOST_FIXTURE_TEST_CASE(late_long_elements_restart_the_work_without_changing_its_result, LimitedShard) {
  add_members("set", 0, 9000, 10);
  add_members("set", 9000, 12, kMib);
  const std::string all = run({"zrange", "set", "0", "-1"});
  BOOST_TEST(run({"zrangestore", "copy", "set", "0", "-1"}) == ":9012\r\n");
  BOOST_TEST(most_held_bytes <= kMaxStepBytes);
  BOOST_TEST((run({"zrange", "copy", "0", "-1"}) == all));
  BOOST_TEST((run({"zunion", "1", "copy"}) == all));
  BOOST_TEST(run({"zpopmin", "copy", "9011"}).starts_with("*18022\r\n"));
  BOOST_TEST(run({"zcard", "copy"}) == ":1\r\n");
}

BOOST_FIXTURE_TEST_CASE(an_element_above_the_limit_of_a_step_is_a_slice, LimitedShard) {
  add_members("set", 0, 3, kMaxStepBytes + 1);
  BOOST_TEST(run({"zrange", "set", "0", "-1"}).size() > 3 * kMaxStepBytes);
  BOOST_TEST(run({"zremrangebyrank", "set", "0", "1"}) == ":2\r\n");
  BOOST_TEST(run({"zcard", "set"}) == ":1\r\n");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
