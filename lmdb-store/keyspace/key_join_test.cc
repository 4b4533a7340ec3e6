#include "lmdb-store/keyspace/key_join.h"

#include <boost/test/unit_test.hpp>

#include "lmdb-store/testing/keyspace_testing.h"

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(key_join_test)

using keyspace_testing::Fixture;

BOOST_FIXTURE_TEST_CASE(a_value_replaces_one_of_any_other_form, Fixture) {
  const std::vector<std::function<void()>> writes{
      [this] { set("key", "short"); },
      [this] { set("key", std::string(kChunkBytes + 1, 'v')); },
      [this] { effects.remove(0, "key"), add_members("key", 2); },
      [this] { effects.remove(0, "key"), add_members("key", kMaxInline + 1); },
      [this] { put(0, "key", "concurrent"), commit(LogId{100 + steps}, {}); },
  };
  for (const auto& first : writes) {
    for (const auto& second : writes) {
      first();
      second();
      check();
    }
  }
}

BOOST_FIXTURE_TEST_CASE(a_replay_skips_the_records_that_a_flushed_row_contains, Fixture) {
  set("{a}key", "one");
  set("{a}key", "two");
  const auto first_record = journal.front();
  flush(1);  // the row is stored, but the clock is not
  journal = {first_record};
  crash();
  BOOST_TEST(keyspace->meta().has_newer_rows());
  BOOST_TEST((*text(0, "{a}key") == "two" && keyspace->memory().dirty_bytes() == 0));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
