#include "server/eval/lock_table.h"

#include <boost/test/unit_test.hpp>
#include <string>

namespace capstan {

BOOST_AUTO_TEST_SUITE(lock_table_test)

namespace {

constexpr LockMode kShared = LockMode::kShared;
constexpr LockMode kExclusive = LockMode::kExclusive;
const KeyRef kKey(0, "key");

}  // namespace

BOOST_AUTO_TEST_CASE(overlapping_locks_conflict_unless_both_are_shared) {
  const LockTarget targets[] = {kKey,
                                KeyRef(0, "other"),
                                KeyRef(1, "key"),
                                LockTarget::whole_database(0),
                                LockTarget::whole_database(1),
                                LockTarget::everything()};
  const std::string overlaps[] = {"x..x.x", ".x.x.x", "..x.xx", "xx.x.x", "..x.xx", "xxxxxx"};
  LockTable table;
  for (size_t first = 0; first < std::size(targets); ++first) {
    for (const LockMode mode : {kShared, kExclusive}) {
      const auto held = table.try_lock(targets[first], mode, true);
      BOOST_REQUIRE(held != nullptr);
      for (size_t second = 0; second < std::size(targets); ++second) {
        const bool overlap = overlaps[first][second] == 'x';
        const bool excluded = overlap && mode == kExclusive;
        BOOST_TEST(table.is_held(targets[second]) == overlap);
        BOOST_TEST(table.excludes(targets[second], true) == excluded);
        BOOST_TEST(!table.excludes(targets[second], false));
        BOOST_TEST(!table.try_lock(targets[second], kShared, true) == excluded);
        BOOST_TEST(!table.try_lock(targets[second], kExclusive, true) == overlap);
      }
    }
  }
  BOOST_TEST(!table.any_held());
}

BOOST_AUTO_TEST_CASE(a_waiting_writer_keeps_new_readers_out) {
  for (const LockTarget& written : {LockTarget(kKey), LockTarget::everything()}) {
    LockTable table;
    auto first = table.try_lock(kKey, kShared, true), second = table.try_lock(kKey, kShared, true);
    BOOST_TEST(table.delays_write(written));
    first.reset();
    BOOST_TEST(!table.try_lock(kKey, kShared, true));
    BOOST_TEST(!!table.try_lock(KeyRef(0, "other"), kShared, true));
    second.reset();
    BOOST_TEST(!table.delays_write(written));
    BOOST_TEST(!!table.try_lock(kKey, kShared, true));
  }
}

BOOST_AUTO_TEST_CASE(a_lock_owns_its_name) {
  LockTable table;
  std::string name = "key";
  const auto held = table.try_lock(KeyRef(0, name), kShared, true);
  name = "xyz";
  BOOST_TEST(table.is_held(kKey));
}

BOOST_AUTO_TEST_CASE(only_exclusive_locks_on_user_data_slow_down_all_commands) {
  LockTable table;
  const auto reader = table.try_lock(kKey, kShared, true);
  const auto staging = table.try_lock(KeyRef(kBulkDatabase, "key"), kExclusive, true);
  BOOST_TEST(!table.holds_exclusive_user_lock());
  auto writer = table.try_lock(LockTarget::whole_database(1), kExclusive, true);
  BOOST_TEST(table.holds_exclusive_user_lock());
  writer.reset();
  BOOST_TEST(!table.holds_exclusive_user_lock());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
