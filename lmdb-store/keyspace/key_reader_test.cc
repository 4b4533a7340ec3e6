#include "lmdb-store/keyspace/key_reader.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(key_reader_test)

using keyspace_testing::Fixture;

BOOST_AUTO_TEST_CASE(a_ttl_applies_only_to_a_value_that_was_written_before_it_passed) {
  StringForm form{.hlc = Hlc::at_ms(100), .expire_at_ms = 100};
  BOOST_TEST(!KeyReader::info(form, 100).expired);
  BOOST_TEST(KeyReader::info(form, 101).expired);
  form.hlc = Hlc::at_ms(101);
  BOOST_TEST(!KeyReader::info(form, 200).expired);
}

BOOST_FIXTURE_TEST_CASE(the_parts_of_a_large_collection_add_up_to_its_state, Fixture) {
  add_members("set", 500);
  KeyState all;
  std::string last;
  size_t parts = 0;
  for (bool more = true; more; ++parts) {
    std::optional<std::string_view> behind;
    if (parts > 0) behind = last;
    KeyState part;
    more = keyspace->reader().part_of(0, "set", behind, 200, part);
    for (const ElementState& element : part.elements()) all.add(element);
    const auto before = [](const ElementState& a, const ElementState& b) {
      return place_by_id(a.kind, a.id) < place_by_id(b.kind, b.id);
    };
    last = std::max_element(part.elements().begin(), part.elements().end(), before)->id;
  }
  BOOST_TEST(parts > 2u);
  BOOST_TEST((all == *state.find(0, "set")));
}

BOOST_FIXTURE_TEST_CASE(only_the_row_digest_includes_an_unverified_copy, Fixture) {
  set("key", "value");
  const uint64_t digest = state.find(0, "key")->digest(hash64("key"));
  BOOST_TEST(keyspace->reader().key_digest(0, "key") == digest);
  keyspace->damage().mark_lost(0, "key");
  BOOST_TEST(keyspace->reader().key_digest(0, "key") == 0u);
  BOOST_TEST(keyspace->reader().row_digest(0, "key") == digest);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
