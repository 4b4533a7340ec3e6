#include "lmdb-store/keyspace/rebuilder.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(rebuilder_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(a_collection_can_be_installed_in_parts, Fixture) {
  add_members("set", 300);
  const KeyState whole = *state.find(0, "set");
  std::array<KeyState, 2> parts;
  size_t index = 0;
  for (const ElementState& element : whole.elements()) parts[index++ < 10 ? 0 : 1].add(element);
  Rebuilder& rebuilder = keyspace->rebuilder();
  rebuilder.begin(state.applied());
  BOOST_TEST((find("set").row == nullptr && rebuilder.rebuilds() == 1));
  rebuilder.install(0, "set", parts[0]);
  rebuilder.install_more(0, "set", parts[1]);
  rebuilder.end({});
  check();
}

BOOST_FIXTURE_TEST_CASE(erasing_all_during_a_flush_frees_every_row_and_empties_the_store, Fixture) {
  set("flushing", std::string(2 * kChunkBytes, 'v'));
  begin_flush();
  set("dirty", "value");
  keyspace->rebuilder().erase_all();
  BOOST_TEST((keyspace->rows().size() == 0 && keyspace->meta().applied().empty()));
  finish();
  while (keyspace->memory().evict(100)) {
  }
  BOOST_TEST(keyspace->rows().row_bytes() == 0u);
  flush();
  journal.clear();
  crash();
  BOOST_TEST((scan_all(0, 10).empty() && !keyspace->meta().rebuilding()));
}

BOOST_FIXTURE_TEST_CASE(erasing_all_leaves_collections_and_ttls_to_be_freed_in_slices, Fixture) {
  constexpr size_t kKeys = 200;
  keyspace->expiry().prepare(4000);  // only TTLs that are near have entries
  for (size_t i = 0; i < kKeys; ++i) {
    if (i == kKeys / 2) begin_flush();
    const std::string key = "hash" + std::to_string(i);
    put(0, key, std::string(2 * kMaxInlineBytes, 'v'), false, ElementKind::kField, "field");
    expire(0, key, 5000);
    commit();
  }
  keyspace->rebuilder().erase_all();
  BOOST_TEST((keyspace->collections().memory_bytes() == 0 && keyspace->memory().dirty_bytes() == 0));
  BOOST_TEST(!keyspace->expiry().any_between(0, INT64_MAX));

  // The flush still reads half of the collections.
  size_t collection_slices = 1;
  while (keyspace->collections().free_dropped(10)) ++collection_slices;
  size_t ttl_slices = 1;
  while (keyspace->expiry().free_discarded(10)) ++ttl_slices;
  BOOST_TEST((collection_slices == kKeys / 10 && ttl_slices == kKeys / 10));
  finish();
  BOOST_TEST(keyspace->collections().free_dropped(10));

  state = {};
  journal.clear();
  add_members("hash0", 300);
  flush();
  crash();
  check();
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
