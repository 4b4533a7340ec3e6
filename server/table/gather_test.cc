#include "server/table/gather.h"

#include <boost/test/unit_test.hpp>

#include "base/random.h"
#include "resp/reply_items.h"
#include "resp/writer.h"

BOOST_AUTO_TEST_SUITE(gather_test)

using namespace capstan;

namespace {

std::string joined(const Gather& gather) {
  resp::OutputBuffer out;
  gather.write(out);
  return std::string(out.view());
}

}  // namespace

BOOST_AUTO_TEST_CASE(sums) {
  Gather gather(Join::kSum, 3, 0);
  BOOST_CHECK(!gather.add(2, ":5\r\n", 0));
  BOOST_CHECK(!gather.add(0, ":0\r\n", 0));
  BOOST_CHECK(gather.add(1, ":12\r\n", 0));
  BOOST_CHECK_EQUAL(joined(gather), ":17\r\n");
}

BOOST_AUTO_TEST_CASE(parts_that_are_too_large_together_are_dropped) {
  MemoryRules rules;
  rules.limit.bytes = 10'000;
  const std::string part = "*1\r\n$2000\r\n" + std::string(2000, 'k') + "\r\n";
  Gather gather(Join::kConcat, 4, 0);
  gather.limit_memory(rules, resp::Writer::kNoLimit);
  gather.add(0, part, 0);
  BOOST_CHECK(!gather.is_too_large());
  for (const uint32_t index : {1, 2, 3}) gather.add(index, part, 0);
  BOOST_CHECK(joined(gather).starts_with("-ERR request too large: "));
}

BOOST_AUTO_TEST_CASE(the_first_error_wins) {
  Gather gather(Join::kOk, 3, 0);
  gather.add(2, "-B\r\n", 0);
  gather.add(0, "+OK\r\n", 0);
  gather.add(1, "-A\r\n", 0);
  BOOST_CHECK_EQUAL(joined(gather), "-A\r\n");
}

BOOST_AUTO_TEST_CASE(a_part_that_may_have_taken_effect_is_not_hidden) {
  Gather gather(Join::kOk, 2, 0);
  gather.add(0, "-TRYAGAIN a\r\n", 0);
  gather.add(1, "-UNCERTAIN b\r\n", 0);
  BOOST_CHECK_EQUAL(joined(gather), "-UNCERTAIN b\r\n");
}

BOOST_AUTO_TEST_CASE(elements_return_to_their_keys_places) {
  Gather gather(Join::kArray, 2, 0);
  gather.set_keys(0, {0, 3});
  gather.set_keys(1, {1, 2});
  gather.add(1, "*2\r\n$-1\r\n$3\r\na\r\n\r\n", 0);
  gather.add(0, "*2\r\n$1\r\nx\r\n*2\r\n:1\r\n$0\r\n\r\n\r\n", 0);
  BOOST_CHECK_EQUAL(joined(gather), "*4\r\n$1\r\nx\r\n$-1\r\n$3\r\na\r\n\r\n*2\r\n:1\r\n$0\r\n\r\n");
}

BOOST_AUTO_TEST_CASE(arrays_one_behind_the_other) {
  Gather gather(Join::kConcat, 2, 0);
  gather.add(0, "*1\r\n$1\r\na\r\n", 0);
  gather.add(1, "*2\r\n$1\r\nb\r\n$1\r\nc\r\n", 0);
  BOOST_CHECK_EQUAL(joined(gather), "*3\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n");
}

BOOST_AUTO_TEST_CASE(a_pick_is_weighted_and_never_null_when_there_is_a_key) {
  unsigned heavy = 0;
  for (uint64_t seed = 0; seed < 1000; ++seed) {
    Gather gather(Join::kPick, 3, seed);
    gather.add(0, "$-1\r\n", 0);
    gather.add(1, "$1\r\nl\r\n", 1);
    gather.add(2, "$1\r\nh\r\n", 9);
    const std::string reply = joined(gather);
    BOOST_REQUIRE(reply == "$1\r\nl\r\n" || reply == "$1\r\nh\r\n");
    heavy += reply == "$1\r\nh\r\n";
  }
  BOOST_CHECK_GT(heavy, 850u);
  BOOST_CHECK_LT(heavy, 950u);
  Gather empty(Join::kPick, 2, 1);
  empty.add(0, "_\r\n", 0);
  empty.add(1, "_\r\n", 0);
  BOOST_CHECK_EQUAL(joined(empty), "_\r\n");
}

BOOST_AUTO_TEST_CASE(a_cursor_walks_from_shard_to_shard) {
  const SlotTable table = SlotTable::even(4);
  const std::string going_on = "*2\r\n$2\r\n12\r\n*0\r\n";
  BOOST_CHECK_EQUAL(continue_cursor(table.slots_of(1), going_on), going_on);
  const std::string finished = "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nk\r\n";
  BOOST_CHECK_EQUAL(continue_cursor(table.slots_of(3), finished), finished);
  const std::string next = continue_cursor(table.slots_of(1), finished);
  const std::string cursor = std::to_string(uint64_t{table.slots_of(2).first} << 39);
  BOOST_CHECK_EQUAL(next, "*2\r\n$" + std::to_string(cursor.size()) + "\r\n" + cursor + "\r\n*1\r\n$1\r\nk\r\n");
  BOOST_CHECK_EQUAL(table.shard_of(slot_of_cursor(cursor).value()), 2u);
  BOOST_CHECK_EQUAL(slot_of_cursor("0").value(), 0u);
  BOOST_CHECK(!slot_of_cursor("nonsense"));
  BOOST_CHECK(!slot_of_cursor("18446744073709551615"));
}

BOOST_AUTO_TEST_CASE(the_length_of_every_kind_of_reply) {
  for (const std::string_view reply :
       {"+OK\r\n", "-ERR x\r\n", ":1\r\n", "$-1\r\n", "$0\r\n\r\n", "$4\r\n\r\n\r\n\r\n", "*-1\r\n", "*0\r\n",
        "*2\r\n*1\r\n:1\r\n$1\r\na\r\n", "%1\r\n+a\r\n~2\r\n:1\r\n:2\r\n", "_\r\n", "#t\r\n", ",1.5\r\n",
        "=5\r\ntxt:a\r\n", "|1\r\n+a\r\n+b\r\n:1\r\n"}) {
    BOOST_CHECK_EQUAL(resp::first_reply(std::string(reply) + ":99\r\n").bytes.size(), reply.size());
  }
}

BOOST_AUTO_TEST_SUITE_END()
