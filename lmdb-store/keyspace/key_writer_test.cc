#include "lmdb-store/keyspace/key_writer.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(key_writer_test)

using keyspace_testing::Fixture;
using keyspace_testing::kWriter;

uint8_t shape_of(const FoundRow& found) { return static_cast<uint8_t>(found.row->payload()[0]); }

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
