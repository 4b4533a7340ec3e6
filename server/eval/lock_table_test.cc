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
  BOOST_TEST(!table.may_exclude_user_keys());
  auto writer = table.try_lock(LockTarget::whole_database(1), kExclusive, true);
  BOOST_TEST(table.may_exclude_user_keys());
  writer.reset();
  BOOST_TEST(!table.may_exclude_user_keys());
}

// ---- owned locks

BOOST_AUTO_TEST_CASE(an_older_owner_waits_and_a_younger_one_dies) {
  for (const LockTarget& target : {LockTarget(kKey), LockTarget::whole_database(0), LockTarget::everything()}) {
    for (const LockMode held : {kShared, kExclusive}) {
      for (const LockMode wanted : {kShared, kExclusive}) {
        LockTable table;
        LockOwner older({1}), holder({2}), younger({3});
        const bool shares = held == kShared && wanted == kShared;
        BOOST_TEST((table.acquire(target, held, holder) == LockGrant::kGranted));
        BOOST_TEST((table.acquire(kKey, wanted, younger) == (shares ? LockGrant::kGranted : LockGrant::kDie)));
        BOOST_TEST((table.acquire(kKey, wanted, older) == (shares ? LockGrant::kGranted : LockGrant::kWait)));
        BOOST_TEST(table.owner_excludes(kKey, wanted) == !shares);
        BOOST_TEST((!table.any_held() && !table.excludes(kKey, true)));
      }
    }
  }
}

BOOST_AUTO_TEST_CASE(a_waiting_owner_keeps_younger_ones_out_until_it_has_its_turn) {
  LockTable table;
  std::optional<LockOwner> waiter(LockAge{1}), holder(LockAge{3});
  table.acquire(kKey, kShared, *holder);
  BOOST_TEST((table.acquire(kKey, kExclusive, *waiter) == LockGrant::kWait));
  holder.emplace(LockAge{2});
  BOOST_TEST(!table.owner_excludes(kKey, kExclusive));
  BOOST_TEST((table.acquire(kKey, kShared, *holder) == LockGrant::kDie));
  holder.reset();
  BOOST_TEST((table.acquire(kKey, kExclusive, *waiter) == LockGrant::kGranted));
  BOOST_TEST((table.acquire(kKey, kShared, *waiter) == LockGrant::kGranted && waiter->locks().size() == 1));
  waiter.reset();
  BOOST_TEST((!table.any_owned() && !table.may_exclude_user_keys()));
}

BOOST_AUTO_TEST_CASE(a_shared_lock_admits_no_further_readers_after_a_weak_write_or_before_a_waiting_writer) {
  for (const bool disturbs : {false, true}) {
    LockTable table;
    LockOwner first({1}), second({2});
    table.acquire(kKey, kShared, first);
    table.disturb(KeyRef(0, "other"));
    disturbs ? table.disturb(LockTarget::whole_database(0)) : void(table.owner_excludes(kKey, kExclusive));
    BOOST_TEST(first.disturbed() == disturbs);
    BOOST_TEST(table.owner_excludes(kKey, kShared) == disturbs);
    BOOST_TEST((table.acquire(kKey, kShared, second) == LockGrant::kDie));
  }
}

BOOST_AUTO_TEST_CASE(a_reservation_binds_only_younger_owners) {
  LockTable table;
  LockOwner older({1}), command({2}), younger({3});
  table.reserve(kKey, kExclusive, command);
  BOOST_TEST(!table.owner_excludes(kKey, kExclusive));
  BOOST_TEST((table.acquire(kKey, kShared, younger) == LockGrant::kDie));
  BOOST_TEST((table.acquire(kKey, kExclusive, older) == LockGrant::kGranted));
}

BOOST_AUTO_TEST_CASE(a_writing_owner_waits_for_a_long_read) {
  LockTable table;
  LockOwner owner({1});
  auto read = table.try_lock(kKey, kShared, true);
  BOOST_TEST((table.acquire(kKey, kShared, owner) == LockGrant::kGranted));
  BOOST_TEST((table.acquire(kKey, kExclusive, owner) == LockGrant::kWait));
  BOOST_TEST(!table.try_lock(kKey, kShared, true));
  read.reset();
  BOOST_TEST((table.acquire(kKey, kExclusive, owner) == LockGrant::kGranted));
}

BOOST_AUTO_TEST_CASE(restored_locks_may_overlap) {
  LockTable table;
  std::optional<LockOwner> first(LockAge{1}), second(LockAge{1});
  for (LockOwner* const owner : {&*first, &*second}) table.restore(kKey, *owner);
  first.reset();
  BOOST_TEST(table.owner_excludes(kKey, kShared));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
