#include "server/eval/database_operations.h"

#include <boost/test/unit_test.hpp>
#include <set>
#include <string>
#include <vector>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(database_operations_test, EvaluationFixture)

namespace {

using Names = std::set<std::string>;

Names scan_all(DatabaseOperations& databases) {
  Names names;
  uint64_t cursor = 0;
  do {
    std::vector<Scanned> found;
    databases.scan(0, cursor, 1, found);
    for (const Scanned& scanned : found) BOOST_TEST(names.emplace(scanned.key).second);
  } while (cursor != 0);
  return names;
}

std::string draw_key(DatabaseOperations& databases) {
  std::string_view key;
  return databases.random_key(0, databases.random_cursor(0), key) == Lookup::kFound ? std::string(key) : "none";
}

}  // namespace

BOOST_AUTO_TEST_CASE(counts_scans_and_draws_follow_keys_that_come_and_go) {
  DatabaseOperations& databases = evaluation().databases();
  const KeyRef key(0, "key"), other(1, "other");
  begin();
  for (const bool exists : {true, false, true, false}) {
    exists ? evaluation().strings().set(key, "value") : static_cast<void>(evaluation().keys().remove(key));
    exists ? static_cast<void>(evaluation().keys().remove(other)) : evaluation().strings().set(other, "value");
    BOOST_TEST(databases.count(0) == uint64_t{exists});
    BOOST_TEST(databases.count(1) == uint64_t{!exists});
    BOOST_TEST((scan_all(databases) == (exists ? Names{"key"} : Names())));
    BOOST_TEST(draw_key(databases) == (exists ? "key" : "none"));
  }
}

BOOST_AUTO_TEST_CASE(all_three_layers_are_counted_scanned_and_drawn_from) {
  DatabaseOperations& databases = evaluation().databases();
  const KeyRef applied(0, "applied"), proposed(0, "proposed"), own(0, "own");
  begin();
  evaluation().strings().set(applied, "value");
  commit();
  evaluation().strings().set(proposed, "value");
  propose();
  begin();
  evaluation().strings().set(own, "value");
  BOOST_TEST(databases.count(0) == 3);
  BOOST_TEST((scan_all(databases) == Names{"applied", "proposed", "own"}));
  for (const KeyRef& key : {applied, own, proposed}) {
    BOOST_TEST(draw_key(databases) == key.name);
    evaluation().keys().remove(key);
  }
  BOOST_TEST(draw_key(databases) == "none");
  BOOST_TEST((databases.count(0) == 0 && scan_all(databases).empty()));
}

BOOST_AUTO_TEST_CASE(each_clear_removes_the_keys_written_since_the_last) {
  DatabaseOperations& databases = evaluation().databases();
  begin();
  evaluation().strings().set(KeyRef(0, "applied"), "value");
  commit();
  evaluation().strings().set(KeyRef(1, "other"), "value");
  for (const char* const name : {"a", "b", "a", "c"}) {
    databases.clear(0);
    BOOST_TEST((databases.count(0) == 0 && scan_all(databases).empty() && draw_key(databases) == "none"));
    evaluation().strings().set(KeyRef(0, name), "value");
    resume(evaluation().suspend());
    BOOST_TEST((databases.count(0) == 1 && scan_all(databases) == Names{name} && draw_key(databases) == name));
  }
  commit();
  BOOST_TEST((scan_all(databases) == Names{"c"} && databases.count(1) == 1));
}

BOOST_AUTO_TEST_CASE(a_pending_clear_hides_the_applied_keys) {
  DatabaseOperations& databases = evaluation().databases();
  begin();
  evaluation().strings().set(KeyRef(0, "key"), "value");
  commit();
  databases.clear(0);
  propose();
  begin();
  BOOST_TEST((databases.count(0) == 0 && scan_all(databases).empty() && draw_key(databases) == "none"));
  databases.clear(0);
  BOOST_TEST(!record().has_effect(), "an empty database needs no clear");
}

// The keys "b", "c" and "a" lie in the slots 3300, 7365 and 15495.
BOOST_AUTO_TEST_CASE(keys_in_other_slots_are_hidden) {
  DatabaseOperations& databases = evaluation().databases();
  begin();
  for (const char* const name : {"a", "b", "c"}) evaluation().strings().set(KeyRef(0, name), "value");
  evaluation().strings().set(KeyRef(kScriptDatabase, "a"), "value");
  commit();
  for (const char* const name : {"{a}2", "{b}2", "{c}2"}) evaluation().strings().set(KeyRef(0, name), "value");
  evaluation().keys().remove(KeyRef(0, "a"));
  propose();
  const auto expect_shown = [&](Slot first, Slot end, const Names& shown) {
    databases.set_slots(first, end);
    begin();
    BOOST_TEST(databases.count(0) == shown.size());
    BOOST_TEST((scan_all(databases) == shown));
    for (int i = 0; i < 20; ++i) BOOST_TEST((shown.empty() ? Names{"none"} : shown).contains(draw_key(databases)));
    BOOST_TEST(databases.count(kScriptDatabase) == 1, "only users' keys are hidden");
  };
  for (int pass = 0; pass < 2; ++pass, apply_all()) {
    expect_shown(7365, 7366, {"c", "{c}2"});
    expect_shown(0, 7365, {"b", "{b}2"});
    expect_shown(7366, kSlots, {"{a}2"});
    expect_shown(3301, 7365, {});
    expect_shown(0, 0, {});
    expect_shown(0, kSlots, {"b", "c", "{a}2", "{b}2", "{c}2"});
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
