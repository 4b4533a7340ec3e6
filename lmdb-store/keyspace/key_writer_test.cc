#include "lmdb-store/keyspace/key_writer.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(key_writer_test)

using keyspace_testing::Fixture;
using keyspace_testing::kWriter;

uint8_t shape_of(const FoundRow& found) { return static_cast<uint8_t>(found.row->payload()[0]); }

// Splices stay in the row's memory unless it is full, its head changes its size, or a flush reads it.
BOOST_FIXTURE_TEST_CASE(splices_of_a_row_equal_those_of_a_plain_string, Fixture) {
  std::string expected(5000, 'v');
  set("key", expected);
  int in_place = 0;
  for (int step = 0; step < 400; ++step) {
    const std::string bytes(1 + random.below(40), static_cast<char>('a' + step % 26));
    const uint64_t offset = random.chance(0.5) ? random.below(expected.size()) : expected.size() + random.below(3) * 9;
    const bool is_flushing = step % 10 == 0;
    if (is_flushing) begin_flush();
    const TableRow* const old_row = find("key").row;
    const std::string old_payload(old_row->payload());
    amend(0, "key", {.action = ElementEffect::Action::kSplice, .value = bytes, .offset = offset});
    if (step == 200) expire(0, "key", int64_t{1} << 40);
    commit();
    splice(expected, offset, bytes);
    in_place += find("key").row == old_row ? 1 : 0;
    if (is_flushing) BOOST_REQUIRE((old_row->payload() == old_payload));
    finish();
    if (step % 70 == 69) crash();
    BOOST_REQUIRE((text(0, "key") == expected));
  }
  BOOST_TEST(in_place > 300);
  check();
}

BOOST_FIXTURE_TEST_CASE(each_value_gets_the_smallest_form_that_holds_it, Fixture) {
  set("short", std::string(kChunkBytes, 'v'));
  set("long", std::string(kChunkBytes + 1, 'v'));
  add_members("few", kMaxInline);
  add_members("many", kMaxInline + 1);
  set("siblings", "one");
  put(0, "siblings", "two");
  commit(kWriter, {});
  BOOST_TEST((shape_of(find("short")) == kShapeShort));
  BOOST_TEST((shape_of(find("long")) == (kShapeShort | kShapeChunked)));
  BOOST_TEST((shape_of(find("few")) & kShapeInline) != 0);
  BOOST_TEST((shape_of(find("many")) & kShapeLarge) != 0);
  BOOST_TEST((shape_of(find("siblings")) == kShapeGeneral));
  check();
}

BOOST_FIXTURE_TEST_CASE(storing_a_state_drops_the_old_chunks_and_pages, Fixture) {
  set("long", std::string(2 * kChunkBytes, 'v'));
  add_members("many", 1000);
  for (const char* key : {"long", "many"}) keyspace->rebuilder().install(0, key, {});
  BOOST_TEST(keyspace->memory().dirty_bytes() < 1000u);
  BOOST_TEST((keyspace->collections().memory_bytes() == 0 && keyspace->slots().merkle_leaves().empty()));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
