#include "lmdb-store/keyspace/key_scanner.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(key_scanner_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(a_scan_merges_stored_flushing_and_dirty_rows, Fixture) {
  for (const char* key : {"stored", "deleted", "changed"}) set(key, "value");
  flush();
  set("flushing", "value");
  set("changed", "again");
  begin_flush();
  set("dirty", "value");
  effects.remove(0, "deleted");
  commit();
  const std::set<std::string> expected{"stored", "changed", "flushing", "dirty"};
  BOOST_TEST((scan_all(0, 1) == expected));
  write_flush();
  BOOST_TEST((scan_all(0, 1) == expected));
}

BOOST_FIXTURE_TEST_CASE(an_unflushed_row_hides_the_stored_one_with_a_name_of_any_length, Fixture) {
  std::set<std::string> expected;
  const auto for_each_length = [](char letter, auto use) {
    for (size_t length = kMaxPlainIdBytes - 1; length <= kMaxPlainIdBytes + 2; ++length)
      use(std::string(length, letter));
  };
  for (const char letter : {'c', 'd'}) for_each_length(letter, [&](const std::string& key) { set(key, "value"); });
  flush();
  for_each_length('c', [&](const std::string& key) { set(*expected.insert(key).first, "again"); });
  for_each_length('d', [&](const std::string& key) {
    effects.remove(0, key);
    commit();
  });
  BOOST_TEST((scan_all(0, 1) == expected));
}

BOOST_FIXTURE_TEST_CASE(expired_and_lost_keys_appear_only_in_a_scan_for_everything, Fixture) {
  for (const char* key : {"expired", "lost"}) set(key, "value");
  add_members("set", 1);
  expire(0, "expired", 5000);
  commit();
  keyspace->damage().mark_lost(0, "lost");
  std::vector<ScannedKey> keys;
  uint64_t next = 1;
  keyspace->scanner().scan(0, 0, 10, 6000, keys, next);
  BOOST_REQUIRE(keys.size() == 1u);
  BOOST_TEST((keys[0].name == "set" && keys[0].kind == ElementKind::kMember && next == 0));
  BOOST_TEST(scan_all(0, 10).size() == 3u);
}

BOOST_FIXTURE_TEST_CASE(a_range_has_only_its_own_keys, Fixture) {
  for (int i = 0; i < 40; ++i) set("{tag}" + std::to_string(i), "value");
  set("other", "value");
  const auto count_in = [this](SortKeyRange range) {
    size_t count = 0;
    keyspace->scanner().for_each_key(range, [&count](Database, std::string_view) { ++count; });
    return count;
  };
  BOOST_TEST(count_in(SortKeyRange::of_bucket(merkle_bucket(0, slot_of("tag")))) == 40u);
  BOOST_TEST(count_in(SortKeyRange::of_key(0, "{tag}7")) == 1u);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
