#include "lmdb-store/keyspace/string_chunks.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(string_chunks_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(a_read_asks_only_for_the_chunks_of_its_range, Fixture) {
  set("long", std::string(2 * kChunkBytes, 'a') + std::string(2 * kChunkBytes, 'b'));
  reopen_as_large_store();
  StringForm form;
  BOOST_REQUIRE(parse_string_form(keyspace->rows().target(0, "long").row->payload(), form));
  std::string out;
  std::vector<WantedRow> missing;
  BOOST_TEST(!keyspace->chunks().read(form, 2 * kChunkBytes - 1, 2, out, missing));
  BOOST_REQUIRE(missing.size() == 2u);
  BOOST_TEST(missing[0].key == chunk_row_key(form.generation, 1));
  keyspace->rows().read_now(missing);
  BOOST_TEST(keyspace->chunks().read(form, 2 * kChunkBytes - 1, 2, out, missing));
  BOOST_TEST(out == "ab");
}

BOOST_FIXTURE_TEST_CASE(a_splice_beyond_the_end_pads_with_zeros, Fixture) {
  StringChunks& chunks = keyspace->chunks();
  StringForm form{.generation = 1, .size = 2};
  chunks.write(form.generation, "ab", 0);
  chunks.splice(form, kChunkBytes + 1, "z", 0);
  BOOST_TEST(form.size == kChunkBytes + 2);
  BOOST_TEST((chunks.load(1, 0, kChunkBytes) == "ab" + std::string(kChunkBytes - 2, '\0')));
  BOOST_TEST((chunks.load(1, 1, 2) == std::string_view("\0z", 2)));
}

BOOST_FIXTURE_TEST_CASE(a_short_chunk_is_damage, Fixture) {
  BOOST_TEST(keyspace->chunks().replace(1, 0, "a", 0));
  BOOST_TEST(!keyspace->chunks().replace(1, 0, "ab", 0));
  BOOST_CHECK_THROW(keyspace->chunks().load(1, 0, 3), DamagedData);
  BOOST_TEST(store.damaged());
}

BOOST_AUTO_TEST_CASE(a_flush_of_a_new_long_string_may_stop_anywhere) {
  constexpr uint64_t kChunks = 6;
  const std::string spliced(kChunkBytes, 's');
  int stops_with_chunks_ahead = 0;
  for (uint64_t attempt = 0; attempt < 8 * kChunks; ++attempt) {
    Fixture world;
    world.set("{a}old", std::string(kChunks * kChunkBytes, 'o'));
    world.flush();
    world.amend(0, "{a}old", {.action = ElementEffect::Action::kSplice, .value = spliced, .offset = 1});
    world.put(0, "{a}new", std::string(kChunks * kChunkBytes, 'n'));
    world.commit();
    world.store.fail_commits(attempt / 4, ErrorCode::kFull);
    world.flush();
    {
      const auto view = world.store.read();
      const auto cursor = (*view)->cursor(Table::kMeta);
      stops_with_chunks_ahead += cursor->seek("building") && cursor->key().starts_with("building") ? 1 : 0;
    }
    if (attempt % 2 == 0) world.crash();
    if (attempt % 4 < 2) {
      world.flush();
      world.crash();
      world.check();
    }
    world.check_nothing_stays();
  }
  BOOST_TEST(stops_with_chunks_ahead > 4);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
